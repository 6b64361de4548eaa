# SPDX-License-Identifier: Apache-2.0
"""The section "Credential files"."""

from certificates import Domain, Subject
from notation import H, Reader, key_id, label, require, sized
from signatures import verify


def _chain(data: bytes) -> list[bytes]:
    reader = Reader(data)
    reader.expect(label("blocktree/chain"))
    chain = reader.listed()
    reader.end()
    return chain


def _final_list(reader: Reader) -> list[str]:
    texts = [item.decode() for item in reader.listed()]
    reader.take(16)  # The serial and the time.
    reader.end()
    return texts


class Credential:
    """A verified credential file."""

    def __init__(self, domain: Domain, data: bytes) -> None:
        file = Reader(data)
        file.expect(label("blocktree/credential-file"))
        self.chain: list[bytes] = _chain(file.sized())
        self.subject: Subject = domain.verify(self.chain)
        path, key = self.subject.path, self.subject.key

        claims, signature = Reader(file.sized()), file.sized()
        authority = domain.verify(_chain(file.sized()), of_authority=True) if file.flag() else self.subject.issuer
        require(authority.path in path.parents, "outside of the authority's directory")
        verify(authority.key, "credential marks", H(claims.rest), signature)
        claims.expect(label("blocktree/credential-marks") + sized(domain.uri(path).encode()) + key_id(key))
        claims.sized()  # The agreement key.
        self.services: list[str] = _final_list(claims)

        self.addresses: list[str] = []
        if file.flag():
            addresses = Reader(file.sized())
            verify(key, "credential addresses", H(addresses.rest), file.sized())
            addresses.expect(label("blocktree/credential-addresses") + key_id(key))
            self.addresses = _final_list(addresses)
        file.end()
