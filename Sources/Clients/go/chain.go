// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"strings"
	"time"
)

const (
	chainCountMax     = 16
	chainByteCountMax = 128 << 10
)

// A subject is the holder of a verified certificate chain, or of the root key.
type subject struct {
	domain, path string
	key          *ecdsa.PublicKey
	// The id of its key, and those of the CAs above it. The root's is last.
	keyIDs []digest
	// Nil for the root.
	issuer              *subject
	isAuthority, isNode bool
	// How many more CAs may follow in a chain.
	pathLengthLeft int
	// When all certificates below the root's are valid. Both are zero for the root.
	notBefore, notAfter time.Time
}

func keyIDOf(certificate *x509.Certificate) digest {
	return sha256.Sum256(certificate.RawSubjectPublicKeyInfo)
}

func newRootSubject(certificate *x509.Certificate) (*subject, error) {
	key, ok := certificate.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("root.pem has no P-256 key")
	}
	id := keyIDOf(certificate)
	return &subject{
		domain: encode(id[:]), path: "/", key: key, keyIDs: []digest{id}, isAuthority: true, pathLengthLeft: chainCountMax,
	}, nil
}

// verifyChain returns the subject of an encoded chain; nil if the chain was never valid. It needs no clock.
func verifyChain(data []byte, root *subject) *subject {
	d := newDecoder(data, "blocktree/chain")
	certificates := d.list(chainCountMax)
	if !d.isComplete() || len(certificates) == 0 || len(data) > chainByteCountMax {
		return nil
	}
	result := root
	for i := len(certificates) - 1; i >= 0 && result != nil; i-- {
		certificate, err := x509.ParseCertificate([]byte(certificates[i]))
		if err != nil {
			return nil
		}
		result = result.issued(certificate)
		if result != nil && i == len(certificates)-1 && result.keyIDs[0] == root.keyIDs[0] {
			// The chain includes the root's own certificate.
			result = root
		}
	}
	return result
}

// issued returns the subject of a certificate; nil unless s has issued it, and had the right to.
func (s *subject) issued(certificate *x509.Certificate) *subject {
	key, ok := certificate.PublicKey.(*ecdsa.PublicKey)
	signed := sha256.Sum256(certificate.RawTBSCertificate)
	if !s.isAuthority || !ok || key.Curve != elliptic.P256() || certificate.SignatureAlgorithm != x509.ECDSAWithSHA256 ||
		!certificate.BasicConstraintsValid || len(certificate.UnhandledCriticalExtensions) > 0 ||
		len(certificate.URIs) != 1 || len(certificate.DNSNames) != 1 ||
		!ecdsa.VerifyASN1(s.key, signed[:], certificate.Signature) {
		return nil
	}
	uri := certificate.URIs[0]
	result := &subject{
		domain: s.domain, path: uri.Path, key: key, keyIDs: append([]digest{keyIDOf(certificate)}, s.keyIDs...), issuer: s,
		isAuthority: certificate.IsCA, pathLengthLeft: s.pathLengthLeft - 1,
		isNode:    !certificate.IsCA && contains(certificate.ExtKeyUsage, x509.ExtKeyUsageServerAuth),
		notBefore: certificate.NotBefore, notAfter: certificate.NotAfter,
	}
	if s.issuer != nil && s.notBefore.After(result.notBefore) {
		result.notBefore = s.notBefore
	}
	if s.issuer != nil && s.notAfter.Before(result.notAfter) {
		result.notAfter = s.notAfter
	}
	if uri.Scheme != "bt" || uri.Host != s.domain || !isClean(uri.Path) || !isWithin(uri.Path, s.path) ||
		certificate.DNSNames[0] != tlsName(s.domain, strings.TrimSuffix(uri.Path, "/")) ||
		result.notBefore.After(result.notAfter) || certificate.IsCA != (certificate.KeyUsage&x509.KeyUsageCertSign != 0) {
		return nil
	}
	if !certificate.IsCA {
		if uri.Path == s.path {
			return nil
		}
		return result
	}
	if s.pathLengthLeft == 0 || len(certificate.PermittedDNSDomains) != 1 ||
		certificate.PermittedDNSDomains[0] != certificate.DNSNames[0] {
		return nil
	}
	if limit := certificate.MaxPathLen; limit >= 0 && limit < result.pathLengthLeft {
		result.pathLengthLeft = limit
	}
	return result
}

// isAuthorityFor reports whether s may sign for a path. A nil subject may not.
func (s *subject) isAuthorityFor(path string) bool {
	return s != nil && s.isAuthority && isBelow(path, s.path)
}
