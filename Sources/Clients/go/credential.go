// SPDX-License-Identifier: Apache-2.0

package blocktree

const credentialByteCountMax = 192 << 10

// A nodeKey is a path and a key, as in the certificate of a TLS peer.
type nodeKey struct {
	path  string
	keyID digest
}

// A credentialFile is decoded, but not verified.
type credentialFile struct {
	nodeKey
	domain   string
	services []string
	serial   uint64
	// The encoded parts. signerChain is nil if the issuer of the certificate has signed the claims.
	chain, claims, signature, signerChain []byte
	// The file without its addresses, which change often and prove nothing here.
	bytes []byte
}

// decodeCredential returns nil for a malformed file.
func decodeCredential(data []byte) *credentialFile {
	file, c := newDecoder(data, "blocktree/credential-file"), &credentialFile{}
	c.chain, c.claims, c.signature = file.sized(), file.sized(), file.sized()
	if file.flag() {
		c.signerChain = file.sized()
	}
	end := len(data) - len(file.rest)
	if file.flag() {
		_, _ = file.sized(), file.sized()
	}
	d := newDecoder(c.claims, "blocktree/credential-marks")
	c.domain, c.path = d.uri()
	// The agreement key and the time do not matter.
	c.keyID, _, c.services, c.serial, _ = d.digest(), d.sized(), d.list(serviceCountMax), d.number(8), d.number(8)
	if len(data) > credentialByteCountMax || !file.isComplete() || !d.isComplete() {
		return nil
	}
	c.bytes = append(data[:end:end], 0)
	return c
}

// A provenNode is a node's verified credential, and the incarnation that the node has claimed with it.
type provenNode struct {
	*credentialFile
	// The CA that has signed the claims.
	signer *subject
	// Both are zero for none.
	generation uint64
	warrant    digest
}

// verifyNode returns nil unless the credential is that of a node. The TLS handshake checks the dates.
func verifyNode(credential []byte, generation uint64, warrant digest, root *subject) *provenNode {
	file := decodeCredential(credential)
	if file == nil || file.domain != root.domain {
		return nil
	}
	holder := verifyChain(file.chain, root)
	if holder == nil || !holder.isNode || file.nodeKey != (nodeKey{holder.path, holder.keyIDs[0]}) {
		return nil
	}
	signer := holder.issuer
	if file.signerChain != nil {
		signer = verifyChain(file.signerChain, root)
	}
	if !signer.isAuthorityFor(file.path) || !isSigned(file.claims, file.signature, "credential marks", signer.key) ||
		signer != root && (signer.notBefore.After(holder.notAfter) || holder.notBefore.After(signer.notAfter)) {
		return nil
	}
	return &provenNode{file, signer, generation, warrant}
}
