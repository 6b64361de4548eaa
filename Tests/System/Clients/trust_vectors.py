# SPDX-License-Identifier: Apache-2.0
"""Writes trust-vectors.json from Schema/SealedFormat.md, without Blocktree's code. Needs `cryptography`.

Each case begins with no knowledge, learns its `proofs` in order, and then gives `verdict` for a call to `peer`. If it
has `lives`, it first saves trust.json, and reads it again with these warrants. Bytes are named, and in base64.
The verdicts hold at any time from 2021 to 2118.
"""

import base64
import datetime
import hashlib
import ipaddress
import json
import pathlib
import struct

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

BYTES, CASES = {}, []
FULL = ["filesystem", "sector"]
PAST, FUTURE = 1_600_000_000_000, 4_700_000_000_000


def digest(data):
    return hashlib.sha256(data).digest()


def sized(data):
    data = data.encode() if isinstance(data, str) else data
    return struct.pack(">I", len(data)) + data


def listed(items):
    return struct.pack(">I", len(items)) + b"".join(map(sized, items))


def label(text):
    return b"\1" + sized("blocktree/" + text)


def u64(*numbers):
    return struct.pack(f">{len(numbers)}Q", *numbers)


def base32(data):
    return base64.b32encode(data).decode().lower().rstrip("=")


def named(name, data):
    BYTES[name] = base64.b64encode(data).decode()
    return name


class Principal:
    def __init__(self, path, issuer=None, is_ca=False):
        self.path, self.issuer, self.key = path, issuer or self, ec.generate_private_key(ec.SECP256R1())
        self.id = digest(self.key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
        self.root = issuer.root if issuer else self
        domain = base32(self.root.id)
        self.uri = f"bt://{domain}{path}"
        labels = [base32(digest(f"blocktree/dns/v1{domain}/{part}".encode())[:10]) for part in path.split("/") if part]
        dns = x509.DNSName(".".join([*reversed(labels), domain, "blocktree.internal"]))
        self.name = x509.Name.from_rfc4514_string(f"CN={base32(self.id)},O=Blocktree")
        dates = datetime.datetime(2020, 1, 1), datetime.datetime(2120, 1, 1)
        builder = x509.CertificateBuilder(self.issuer.name, self.name, self.key.public_key(), 1, *dates)
        builder = builder.add_extension(x509.BasicConstraints(is_ca, None), True)
        builder = builder.add_extension(x509.KeyUsage(not is_ca, *[False] * 4, is_ca, *[False] * 3), True)
        if is_ca:
            everywhere = [x509.IPAddress(ipaddress.ip_network(net)) for net in ("0.0.0.0/0", "::/0")]
            builder = builder.add_extension(x509.NameConstraints([dns], everywhere), True)
        else:
            usages = [x509.ExtendedKeyUsageOID.SERVER_AUTH, x509.ExtendedKeyUsageOID.CLIENT_AUTH]
            builder = builder.add_extension(x509.ExtendedKeyUsage(usages), False)
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(self.uri), dns])
        self.der = builder.add_extension(names, False).sign(self.issuer.key, hashes.SHA256()).public_bytes(Encoding.DER)
        self.certificates = [self.der, *issuer.certificates] if issuer else []
        self.chain = label("chain") + listed(self.certificates) if issuer else b""

    def signed(self, body, purpose):
        message = label("batch-signature") + sized(purpose) + struct.pack(">I", 1) + digest(b"\0" + digest(body))
        r, s = utils.decode_dss_signature(self.key.sign(message, ec.ECDSA(hashes.SHA256())))
        return sized(body) + sized(b"\1\0\0\0\1" + r.to_bytes(32, "big") + s.to_bytes(32, "big"))


def credential(name, node, services=FULL, serial=10, signer=None):
    point = node.key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    claims = label("credential-marks") + sized(node.uri) + node.id + sized(point) + listed(services) + u64(serial, 0)
    data = label("credential-file") + sized(node.chain) + (signer or node.issuer).signed(claims, "credential marks")
    data += (b"\1" + sized(signer.chain) if signer else b"\0") + b"\0"
    return {"path": node.path, "key": named(name + " key", node.id), "credential": named(name, data)}


def warrant(name, incarnation, time):
    order = label("recovery-warrant") + sized(root.uri + "n2") + u64(1, incarnation, 7, time)
    named(name, label("recovery-warrant-file") + root.signed(order, "recovery warrant"))
    return u64(1, incarnation) + digest(order)


def statement(name, signer, content, life=None):
    body = label("trust-statement") + signer.root.id + (life or u64(1, 1) + bytes(32)) + content
    return named(name, label("trust-statement-file") + signer.signed(body, "trust statement") + sized(signer.chain))


def revocation(name, signer, path="/n1", serial=10, life=None):
    return statement(name, signer, b"\1" + sized(path) + u64(serial), life)


def reset(name, signer, serial, nodes=(), sites=(), end=FUTURE):
    entries = struct.pack(">I", len(nodes)) + b"".join(sized(n.path) + n.id + listed(s) + u64(end) for n, s in nodes)
    return statement(name, signer, b"\2" + u64(serial) + new_ca.id + entries + listed(sites))


def proof(node, *statements, warrants=(), generation=1):
    return {**node, "generation": generation, "statements": statements, "warrants": warrants}


def case(name, verdict, *proofs, call="FilesystemService/Stat", paths=("/a",), peer=None, **more):
    peer = peer or proofs[-1]
    service, method = f"blocktree.v1.{call}".split("/")
    call = {"service": service, "method": method, "paths": paths, "peer": peer["path"], "key": peer["key"]}
    CASES.append({"name": name, "proofs": proofs, **call, "verdict": verdict, **more})


def wait(name, expected, answers=None, known=("/s/a", "/s/b", "/s/c"), failed=(), waited=0, redirect=None):
    times = {"answers": answers or {}, "redirect": redirect, "waited": waited, "now": NOW}
    return {"name": name, "node": "/s/a", "known": known, "failed": failed, **times, "wait": expected}


root, other_root = Principal("/", is_ca=True), Principal("/", is_ca=True)
ca, new_ca = Principal("/", root, True), Principal("/", root, True)
site_ca = Principal("/s", ca, True)
one = Principal("/n1", ca)
n1, n2 = credential("n1", one), credential("n2", Principal("/n2", ca))
storage = credential("storage", Principal("/n3", ca), ["sector"])
site, deep = credential("site", Principal("/s/n", site_ca)), credential("deep", Principal("/s/t/n", site_ca))
revoked, emptied = revocation("revoked", ca), reset("empty reset", root, 20)
listing = reset("listing reset", root, 30, [(one, FULL)])
in_second = revocation("revoked in 2", ca, life=warrant("2", 2, 100))
warrant("other 2", 2, 200)
warrant("3", 3, 300)
STATUS, FIND = "ClusterService/GetStatus", "DiscoveryService/Find"

case("a node with keys", "accepted", proof(n1))
case("no proof", "unproven", peer=n1)
case("status without a proof", "accepted", peer=n1, call=STATUS)
case("status without a proof, after a revocation", "unproven", proof(n2, revoked), peer=n1, call=STATUS)
case("another key", "unproven", proof({**n1, "key": n2["key"]}))
case("another path", "unproven", proof({**n1, "path": "/n2"}))
case("another domain", "unproven", proof(credential("stranger", Principal("/n1", other_root))))
case("storage-only", "keyless", proof(storage))
case("storage-only, message", "keyless", proof(storage), call="RelayService/Call")
case("storage-only, status", "accepted", proof(storage), call=STATUS)
case("storage-only, Find of its directory", "accepted", proof(storage), call=FIND, paths=["/"])
case("storage-only, Find below", "keyless", proof(storage), call=FIND)
case("an older credential of a key", "keyless", proof(credential("demoted", one, ["sector"], 11)), proof(n1))
case("a site's own paths", "accepted", proof(site), paths=["/s", "/s/a"])
case("one foreign path", "foreign", proof(site), paths=["/s/a", "/sa"])
case("Find of the root at a site", "accepted", proof(site), call=FIND, paths=["/"])
case("Find beside a site", "foreign", proof(site), call=FIND)
case("revoked", "revoked", proof(n2, revoked), proof(n1))
case("revoked, status", "revoked", proof(n1, revoked), call=STATUS)
case("revoked, proof", "accepted", proof(n1, revoked), call="DiscoveryService/GetNodeProof")
case("news beside a wrong credential", "revoked", proof({**n2, "path": "/x"}, revoked), proof(n1))
case("a higher serial", "accepted", proof(n1, revoked), proof(credential("reissued", one, serial=11)))
case("a CA below the path", "accepted", proof(n1, revocation("by site", site_ca)))
case("a revocation by a node", "accepted", proof(site, revocation("by node", one, "/s/n")), paths=["/s"])
case("a revocation of another domain", "accepted", proof(n1, revocation("by stranger", other_root)))
case("not listed", "retired", proof(n1, emptied))
case("listed", "accepted", proof(n1, listing))
case("listed with fewer services", "retired", proof(n1, reset("fewer", root, 20, [(one, ["sector"])])))
by_root = Principal("/n1", root)
ended = reset("ended", root, 20, [(one, FULL), (by_root, FULL)], end=PAST)
case("prolonged by a retired CA", "retired", proof(n1, ended))
renewed = credential("renewed", one, signer=new_ca)
case("prolonged by the new CA", "accepted", proof(n1, ended), proof(renewed))
case("prolonged by the root", "accepted", proof(credential("renewed by root", by_root), ended))
case("an older reset", "accepted", proof(n2, listing), proof(n1, emptied))
case("a reset by a CA", "accepted", proof(n1, reset("reset by CA", ca, 20)))
case("claims by the new CA", "accepted", proof(credential("signed again", one, signer=new_ca), emptied))
case("by the root, later", "accepted", proof(credential("late", Principal("/n1", root), serial=21), emptied))
case("by the root, earlier", "retired", proof(credential("early", Principal("/n1", root), serial=20), emptied))
case("a revocation by a retired CA", "accepted", proof(n1, revoked), proof(n1, listing))
case("a revocation by the new CA", "revoked", proof(n1, listing, revocation("by new CA", new_ca)))
case("below an unlisted site", "accepted", proof(deep, reset("unlisted", root, 20, sites=["/s"])), paths=["/s/t"])
case("at the top of an unlisted site", "retired", proof(site, "unlisted"), paths=["/s"])
case("with its warrant", "revoked", proof(n1, in_second, warrants=["2"]))
case("without its warrant", "accepted", proof(n1, in_second))
case("another restore", "accepted", proof(n2, in_second, warrants=["2"]), proof(n1, in_second, warrants=["other 2"]))
case("from an ended incarnation", "accepted", proof(n1, warrants=["3"]), proof(n2, in_second, warrants=["2"]), peer=n1)
case("kept by a recovery", "revoked", proof(n1, revoked, warrants=["2"]))
case("lost by a restore", "accepted", proof(n2, revoked, emptied), proof(n1, warrants=["2"]))
case("left out", "outdated", proof(n2, warrants=["2"]), proof(n1))
case("a gateway without the warrant", "accepted", proof(n2, warrants=["2"]), proof(n1, generation=0))
restored = proof(credential("restored", one, serial=12), warrants=["2"])
case("a higher serial in an ended incarnation", "accepted", restored, proof(n1, warrants=["3"]))
case("saved", "revoked", proof(n1, revoked), lives=[])
case("saved with its warrant", "revoked", proof(n1, in_second, warrants=["2"]), lives=["2"])
case("given up", "accepted", proof(n1, in_second, warrants=["2"]), lives=[])

NOW, HOUR = 1_800_000_000_000, 3_600_000
WAITS = [
    wait("cold", 2000),
    wait("one answer", 1500, {"/s/a": NOW}, waited=500),
    wait("two answers", 0, {"/s/a": NOW, "/s/b": NOW - HOUR + 1}),
    wait("an hour ago", 2000, {"/s/a": NOW, "/s/b": NOW - HOUR}),
    wait("in the future", 2000, {"/s/a": NOW, "/s/b": NOW + 1}),
    wait("another cluster", 2000, {"/s/a": NOW, "/n1": NOW}),
    wait("a redirect", 0, {"/s/a": NOW}, redirect=NOW),
    wait("a lone node", 0, known=["/s/a"]),
    wait("named addresses", 0, known=[]),
    wait("one has failed", 2000, {"/s/a": NOW}, failed=["/s/b"]),
    wait("the others have failed", 0, failed=["/s/b", "/s/c"]),
    wait("too long", 0, waited=2001),
]
vectors = {"root": base64.b64encode(root.der).decode(), "bytes": BYTES, "cases": CASES, "waits": WAITS}
pathlib.Path(__file__).with_name("trust-vectors.json").write_text(json.dumps(vectors, indent=1) + "\n")
