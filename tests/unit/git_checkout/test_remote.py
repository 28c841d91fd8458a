"""Which addresses of repositories are followed."""

import pytest
from swarm_manager.git_checkout import CheckoutError, Remote, check_url, parse_host_keys
from swarm_manager.git_checkout.remote import Server, server_of


@pytest.mark.parametrize(
    ("url", "server"),
    [
        ("https://example.com/ann/shop.git", Server("example.com", 443)),
        ("https://[2001:db8::1]:8443/My%20Shop/_git/shop", Server("[2001:db8::1]", 8443)),
        ("ssh://git@example.com:2222/~ann/shop", Server("example.com", 2222)),
        ("git@example.com:ann/shop.git", Server("example.com", 22)),
        ("git@example.com:/srv/shop.git", Server("example.com", 22)),
    ],
)
def test_usual_addresses_name_their_server(url, server):
    assert server_of(url) == server


@pytest.mark.parametrize(
    "url",
    [
        "",
        "/srv/shop.git",
        "file:///srv/shop.git",
        "http://example.com/shop.git",
        "git://example.com/shop.git",
        "ext::program",
        "ssh://-option/shop.git",
        "git@example.com:-option",
        "https://example.com:70000/shop.git",
        "https://example.com/shop.git\n",
        "https://example.com/shop.git?token=hidden",
        "https://hidden@example.com/shop.git",
        "https://ann:hidden@example.com/shop.git",
        "ssh://ann:hidden@example.com/shop.git",
    ],
)
def test_other_addresses_are_refused_and_not_quoted(url):
    with pytest.raises(CheckoutError) as raised:
        check_url(url)
    assert "hidden" not in str(raised.value)


@pytest.mark.parametrize("text", ["", "SHA256:abc", "host ssh-ed25519", "host ssh-ed25519 AAAAC", "ssh-rsa AAAAC==="])
def test_what_is_no_host_key_is_refused(text):
    with pytest.raises(CheckoutError, match="ssh-keyscan"):
        parse_host_keys(text)


def test_a_remote_does_not_show_its_login():
    assert "hidden" not in repr(Remote("https://example.com/shop.git", login=b"hidden"))
