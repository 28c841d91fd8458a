"""The part of the DNS wire format (RFC 1035, 6891) that the resolver needs: one question in, its answers out.

Not dnspython's codec, because the resolver runs on every node next to the containers: importing dnspython alone doubles
its memory.  The tests decode every packet with dnspython.
"""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

A, SOA, PTR, AAAA, SRV, OPT, ANY = 1, 6, 12, 28, 33, 41, 255
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = 0, 1, 2, 3, 4, 5

_IN = 1
_HEADER = struct.Struct("!HHHHHH")
_TYPE_CLASS = struct.Struct("!HH")
_RECORD = struct.Struct("!HHHIH")  # a pointer to the question's name, type, class, ttl, length
_RECORD_HEAD = struct.Struct("!HHIH")  # the same after the owner's name
_QUESTION_NAME = 0xC00C
_RESPONSE, _OPCODE, _AUTHORITATIVE, _TRUNCATED = 0x8000, 0x7800, 0x0400, 0x0200
_RECURSION_DESIRED, _RECURSION_AVAILABLE = 0x0100, 0x0080
_PLAIN_UDP_SIZE_BYTES = 512
_OUR_UDP_SIZE_BYTES = 1232  # fits every path without fragments (DNS flag day 2020)
MAX_MESSAGE_SIZE_BYTES = 65535


class MalformedPacketError(Exception):
    """Not a valid DNS query. It gets no answer, because its source address may be forged."""


@dataclass(frozen=True)
class Query:
    """One question. `name` is lower-case without the final dot; `question` is its original encoding, to be echoed."""

    id: int
    flags: int
    name: str
    qtype: int
    qclass: int
    question: bytes
    edns_size_bytes: int  # 0: the client does not use EDNS
    opcode: int
    packet: bytes

    @property
    def udp_size_bytes(self) -> int:
        """The largest datagram that the client accepts."""
        return max(_PLAIN_UDP_SIZE_BYTES, min(self.edns_size_bytes, _OUR_UDP_SIZE_BYTES))


def parse(packet: bytes) -> Query:
    """Read a query. Raises MalformedPacketError."""
    try:
        identity, flags, questions, answers, authorities, additionals = _HEADER.unpack_from(packet)
        if flags & _RESPONSE or questions != 1:
            raise MalformedPacketError("not a query with one question")
        labels, end = _labels(packet, _HEADER.size)
        qtype, qclass = _TYPE_CLASS.unpack_from(packet, end)
        end += _TYPE_CLASS.size
        question = packet[_HEADER.size : end]
        size = _edns_size(packet, end, answers + authorities + additionals)
        name = b".".join(labels).decode("ascii").lower()
    except (struct.error, IndexError, UnicodeDecodeError) as error:
        raise MalformedPacketError(str(error)) from error
    return Query(identity, flags, name, qtype, qclass, question, size, (flags & _OPCODE) >> 11, packet)


def question(name: str, qtype: int) -> Query:
    """A query for the records of a name. Raises MalformedPacketError if it cannot be one."""
    header = _HEADER.pack(0, _RECURSION_DESIRED, 1, 0, 0, 0)
    try:
        return parse(header + _encoded(name.rstrip(".")) + _TYPE_CLASS.pack(qtype, _IN))
    except ValueError as error:
        raise MalformedPacketError(str(error)) from error


def _labels(packet: bytes, at: int) -> tuple[list[bytes], int]:
    """The labels of an uncompressed name, and where it ends."""
    labels = []
    while length := packet[at]:
        if length > 63 or at + 1 + length > len(packet):
            raise MalformedPacketError("a name in the question that is compressed or truncated")
        labels.append(packet[at + 1 : at + 1 + length])
        at += 1 + length
    return labels, at + 1


def _edns_size(packet: bytes, at: int, records: int) -> int:
    for record in _records(packet, at, min(records, 16)):
        if record.type == OPT:
            return max(record.record_class, _PLAIN_UDP_SIZE_BYTES)
    return 0


class _Record(NamedTuple):
    type: int
    record_class: int
    ttl_s: int
    ttl_at: int  # where the TTL is in the packet
    end: int


def _records(packet: bytes, at: int, number: int) -> Iterator[_Record]:
    for _ in range(number):
        while 0 < packet[at] < 64:  # skip the owner's name: labels, then a zero or a two-byte pointer
            at += 1 + packet[at]
        at += 1 if packet[at] == 0 else 2
        rtype, rclass, ttl_s, length = _RECORD_HEAD.unpack_from(packet, at)
        end = at + _RECORD_HEAD.size + length
        yield _Record(rtype, rclass, ttl_s, at + _TYPE_CLASS.size, end)
        at = end


def _records_of_answer(answer: bytes) -> Iterator[_Record]:
    _, _, questions, *others = _HEADER.unpack_from(answer)
    at = _HEADER.size
    for _ in range(questions):
        at = _labels(answer, at)[1] + _TYPE_CLASS.size
    return (record for record in _records(answer, at, sum(others)) if record.type != OPT)


def addresses_in(answer: bytes) -> list[str]:
    """The addresses among the answers to the question; none if the packet is malformed."""
    try:
        records = list(_records_of_answer(answer))[: _HEADER.unpack_from(answer)[3]]
        # Between the beginning of the TTL and the data are its four bytes, and two of the length.
        return [str(ip_address(answer[one.ttl_at + 6 : one.end])) for one in records if one.type in (A, AAAA)]
    except (struct.error, IndexError, ValueError, MalformedPacketError):
        return []


def is_truncated(answer: bytes) -> bool:
    """Whether records were left out, which TCP would bring."""
    return bool(int.from_bytes(answer[2:4], "big") & _TRUNCATED)


def lifetime_s(answer: bytes) -> int:
    """For how long an answer may be used again; 0: not at all."""
    try:
        records = list(_records_of_answer(answer))
        if is_truncated(answer) or code(answer) not in (NOERROR, NXDOMAIN) or not records:
            return 0
        # Without an answer, the last field of the SOA record says how long there will be none.
        none_s = [
            int.from_bytes(answer[record.end - 4 : record.end], "big") for record in records if record.type == SOA
        ]
        return min([record.ttl_s for record in records] + none_s)
    except (struct.error, IndexError, MalformedPacketError):
        return 0


def aged(answer: bytes, age_s: int) -> bytes:
    """An answer that was received `age_s` ago, as it would be sent now."""
    changed = bytearray(answer)
    for record in _records_of_answer(answer):
        changed[record.ttl_at : record.ttl_at + 4] = max(record.ttl_s - age_s, 0).to_bytes(4, "big")
    return bytes(changed)


def is_answer(answer: bytes, query: Query, identity: bytes) -> bool:
    """Whether a packet is the answer to a query that was sent with another `identity`."""
    question = answer[_HEADER.size : _HEADER.size + len(query.question)]
    return answer[:2] == identity and question.lower() == query.question.lower()


def code(answer: bytes) -> int:
    """The response code of an answer."""
    return answer[3] & 0x0F


def addresses(query: Query, found: Sequence[str], ttl_s: int, limit_bytes: int) -> bytes:
    """Answer with A or AAAA records, as asked; those beyond `limit_bytes` are left out, and the TC bit is set."""
    kind, family, size_bytes = (AAAA, AF_INET6, 16) if query.qtype == AAAA else (A, AF_INET, 4)
    records = [_RECORD.pack(_QUESTION_NAME, kind, _IN, ttl_s, size_bytes) + inet_pton(family, one) for one in found]
    return _message(query, NOERROR, records, limit_bytes)


def pointer(query: Query, target: str, ttl_s: int) -> bytes:
    """Answer with one PTR record."""
    name = _encoded(target)
    record = _RECORD.pack(_QUESTION_NAME, PTR, _IN, ttl_s, len(name)) + name
    return _message(query, NOERROR, [record], MAX_MESSAGE_SIZE_BYTES)


def ports(query: Query, found: Sequence[tuple[str, int]], ttl_s: int, limit_bytes: int) -> bytes:
    """Answer with SRV records for these names and ports; those beyond `limit_bytes` are left out."""
    contents = [struct.pack("!HHH", 0, 0, port) + _encoded(name) for name, port in found]
    records = [_RECORD.pack(_QUESTION_NAME, SRV, _IN, ttl_s, len(content)) + content for content in contents]
    return _message(query, NOERROR, records, limit_bytes)


def _encoded(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def status(query: Query, code: int) -> bytes:
    """An answer without records: NXDOMAIN, SERVFAIL, or NOERROR for "the name has no such record"."""
    return _message(query, code, [], MAX_MESSAGE_SIZE_BYTES)


def _message(query: Query, code: int, records: list[bytes], limit_bytes: int) -> bytes:
    edns = b""
    if query.edns_size_bytes:
        edns = b"\0" + struct.pack("!HHIH", OPT, _OUR_UDP_SIZE_BYTES, 0, 0)
    free_bytes = limit_bytes - _HEADER.size - len(query.question) - len(edns)
    sent = _first_records(records, free_bytes)
    flags = _RESPONSE | (query.flags & (_OPCODE | _RECURSION_DESIRED)) | _RECURSION_AVAILABLE | _AUTHORITATIVE | code
    if code not in (NOERROR, NXDOMAIN):
        flags &= ~_AUTHORITATIVE
    if len(sent) < len(records):
        flags |= _TRUNCATED
    header = _HEADER.pack(query.id, flags, 1, len(sent), 0, 1 if edns else 0)
    return header + query.question + b"".join(sent) + edns


def _first_records(records: list[bytes], limit_bytes: int) -> list[bytes]:
    """As many as fit, for clients that never retry over TCP (musl before 1.2.4)."""
    total = 0
    for count, record in enumerate(records):
        total += len(record)
        if total > limit_bytes:
            return records[:count]
    return records
