"""The suite's way to change the environment."""

import ctypes
import os
import subprocess
import sys

import pytest


def test_programs_get_the_changes(monkeypatch):
    monkeypatch.setenv("SUITE_A", "old")
    monkeypatch.setenv("SUITE_AB", "stays")
    monkeypatch.setenv("SUITE_B", "goes")
    monkeypatch.setenv("SUITE_A", "a=ü")
    monkeypatch.delenv("SUITE_B")
    lines = subprocess.check_output(["env"], text=True).splitlines()
    assert sorted(line for line in lines if line.startswith("SUITE_")) == ["SUITE_A=a=ü", "SUITE_AB=stays"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux gets other lists")
def test_the_list_that_another_thread_reads_stays_as_it_is(monkeypatch):
    monkeypatch.setenv("SUITE_A", "old")
    address = ctypes.c_void_p.in_dll(ctypes.CDLL(None), "environ").value
    read = ctypes.cast(address, ctypes.POINTER(ctypes.c_char_p))
    before = read[: len(os.environ)]
    monkeypatch.delenv("SUITE_A")
    monkeypatch.delenv("PATH")
    assert read[: len(before)] == before
