// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base32"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
)

// Process names a process of the domain, and says where to dial it.
type Process struct {
	// Path is the path of the process in the domain, such as "/site/nas1". The process must prove that it has it.
	Path string `json:"path"`
	// Addresses are "host:port" each, in the order in which they are tried.
	Addresses []string `json:"addresses"`
}

// A profile is a folder with the domain's root certificate, the caller's credential and key, and processes to begin
// with.
type profile struct {
	folder    string
	roots     *x509.CertPool
	root      *subject
	domain    string
	processes []Process
	// The domain's DNS name; empty for none.
	dns string
	// Whether the folder had a credential at first. It may lack one for a moment while it is replaced, and an anonymous
	// connection from that moment would stay in use.
	hadCredential bool
}

// profileVersion is the newest version of profile.json that this package reads.
const profileVersion = 1

// defaultProfile returns the folder that btrpc uses.
func defaultProfile() (string, error) {
	if folder := os.Getenv("BLOCKTREE_PROFILE"); folder != "" {
		return folder, nil
	}
	folder, err := os.UserConfigDir()
	return filepath.Join(folder, "blocktree"), err
}

// newProfileError says why a profile cannot be used. The result does not wrap the cause: a missing profile would look
// like a missing file of the domain.
func newProfileError(folder string, cause error) *Error {
	message := "cannot use the profile " + folder + ": " + cause.Error()
	if errors.Is(cause, fs.ErrNotExist) {
		message += "; name another folder in BLOCKTREE_PROFILE, or make a profile with 'btrpc setup'"
	}
	return &Error{Code: codes.FailedPrecondition, Reason: reasonProfile, Message: message}
}

// readSaved reads a file without the byte order mark that editors on Windows add.
func readSaved(folder, name string) ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(folder, name))
	return bytes.TrimPrefix(text, []byte("\ufeff")), err
}

// refuseRepeatedNames checks the next value of valid JSON. Unmarshal would use the last of two equal names.
func refuseRepeatedNames(decoder *json.Decoder) error {
	opening, err := decoder.Token()
	if _, isNested := opening.(json.Delim); !isNested {
		return err
	}
	for names := map[json.Token]bool{}; decoder.More(); {
		if opening == json.Delim('{') {
			name, _ := decoder.Token()
			if names[name] {
				return fmt.Errorf("%q is given twice: remove one", name)
			}
			names[name] = true
		}
		if err := refuseRepeatedNames(decoder); err != nil {
			return err
		}
	}
	_, err = decoder.Token()
	return err
}

func readProfile(folder string) (*profile, error) {
	root, err := readSaved(folder, "root.pem")
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(root)
	if block == nil {
		return nil, errors.New("root.pem has no certificate")
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, err
	}
	text, err := readSaved(folder, "profile.json")
	if err != nil {
		return nil, err
	}
	var description struct {
		Version   int       `json:"version"`
		DNS       string    `json:"dns"`
		Processes []Process `json:"processes"`
	}
	if err = json.Unmarshal(text, &description); err == nil {
		err = refuseRepeatedNames(json.NewDecoder(bytes.NewReader(text)))
	}
	if err != nil {
		return nil, fmt.Errorf("profile.json: %w", err)
	}
	if description.Version > profileVersion {
		return nil, fmt.Errorf("it has version %d: use a newer release of this package", description.Version)
	}
	authority, err := newRootSubject(certificate)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	result := &profile{
		folder: folder, roots: roots, root: authority, domain: authority.domain, processes: description.Processes,
		dns: description.DNS,
	}
	result.hadCredential = !result.isAnonymous()
	return result, nil
}

func (p *profile) isAnonymous() bool {
	_, err := os.Stat(filepath.Join(p.folder, "credential.pem"))
	return !p.hadCredential && errors.Is(err, fs.ErrNotExist)
}

// credential reads the caller's certificate chain and key, which btrpc may have renewed since the last time. It is
// empty for an anonymous caller.
func (p *profile) credential() (*tls.Certificate, error) {
	if p.isAnonymous() {
		return &tls.Certificate{}, nil
	}
	chain, err := readSaved(p.folder, "credential.pem")
	if err != nil {
		return nil, newProfileError(p.folder, err)
	}
	key, err := readSaved(p.folder, "key.pem")
	if err != nil {
		return nil, newProfileError(p.folder, err)
	}
	identity, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, newProfileError(p.folder, err)
	}
	leaf, err := x509.ParseCertificate(identity.Certificate[0])
	if err != nil {
		return nil, newProfileError(p.folder, err)
	}
	if time.Now().After(leaf.NotAfter) {
		return nil, &Error{
			Code: codes.Unauthenticated, Reason: reasonCredentialRefused,
			Message: fmt.Sprintf("the credential in %s expired on %s: run 'btrpc profile renew'", p.folder,
				leaf.NotAfter.Format("2006-01-02 at 15:04 MST")),
		}
	}
	return &identity, nil
}

// transportCredentials makes sure that the process at a path answers, and tells it who calls.
func (p *profile) transportCredentials(path string) credentials.TransportCredentials {
	return credentials.NewTLS(&tls.Config{
		ServerName: tlsName(p.domain, path),
		RootCAs:    p.roots,
		MinVersion: tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return p.credential()
		},
	})
}

// encode writes bytes as names in the domain have them.
func encode(data []byte) string {
	return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(data))
}

// labelCount is how many components of a path have labels of their own in a TLS name. Further ones share one.
const labelCount = 9

// tlsName returns the DNS name in the certificate of the process at a path: that of /a/b is
// h(b).h(a).DOMAIN.blocktree.internal, where h is the beginning of a hash.
func tlsName(domain string, path string) string {
	components := strings.Split(path, "/")[1:]
	name := domain + ".blocktree.internal"
	for len(components) > 0 {
		count := 1
		if strings.Count(name, ".") >= labelCount+2 {
			count = len(components)
		}
		hash := sha256.Sum256([]byte("blocktree/dns/v1" + domain + "/" + strings.Join(components[:count], "/")))
		name = encode(hash[:10]) + "." + name
		components = components[count:]
	}
	return name
}
