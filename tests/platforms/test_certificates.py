"""From Python 3.13 on, clients verify certificates strictly."""

import re
import ssl
import subprocess

from raftlog import system
from tests.kits.pages.reader import block_of


def test_the_certificates_of_the_manual_pass_strict_verification(tmp_path):
    script = re.sub(r"(?m)^ *(scp|ssh) .*$", "", block_of("operate/tls.md", "openssl req").text)
    script += "\nopenssl verify -x509_strict -CAfile ca.pem 1.pem 2.pem 3.pem"
    done = subprocess.run(["sh", "-ec", script], cwd=tmp_path, capture_output=True, check=False)
    assert done.stdout.count(b"OK") == 3, done.stderr


def test_servers_for_authentication_are_verified_alike_on_every_python():
    context = system.client_context()
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
