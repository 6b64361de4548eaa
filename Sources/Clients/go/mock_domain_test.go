// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// A mockDomain has a root key, which signs real credentials and statements for mock nodes.
type mockDomain struct {
	test        *testing.T
	key         *ecdsa.PrivateKey
	certificate *x509.Certificate
	root        *subject
}

func newMockDomain(t *testing.T) *mockDomain {
	d := &mockDomain{test: t}
	var err error
	d.key, d.certificate = d.issue(&x509.Certificate{IsCA: true, KeyUsage: x509.KeyUsageCertSign})
	d.root, err = newRootSubject(d.certificate)
	must(t, err)
	return d
}

func (d *mockDomain) issue(template *x509.Certificate) (*ecdsa.PrivateKey, *x509.Certificate) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(d.test, err)
	template.SerialNumber, template.BasicConstraintsValid = big.NewInt(1), true
	template.Subject = pkix.Name{CommonName: key.X.Text(36)}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	issuer, signer := d.certificate, d.key
	if issuer == nil {
		issuer, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, &key.PublicKey, signer)
	must(d.test, err)
	certificate, err := x509.ParseCertificate(der)
	must(d.test, err)
	return key, certificate
}

// encoded joins numbers, digests and bytes, and gives each string its length.
func encoded(data []byte, parts ...any) []byte {
	for _, part := range parts {
		switch part := part.(type) {
		case string:
			data = append(data, canonical(part)[1:]...)
		case digest:
			data = append(data, part[:]...)
		case byte:
			data = append(data, part)
		case uint32:
			data = binary.BigEndian.AppendUint32(data, part)
		case int:
			data = binary.BigEndian.AppendUint64(data, uint64(part))
		}
	}
	return data
}

func (d *mockDomain) sign(message []byte, purpose string) string {
	signed := batchDigest(purpose, 1, leafDigest(message))
	r, s, err := ecdsa.Sign(rand.Reader, d.key, signed[:])
	must(d.test, err)
	return "\x01\x00\x00\x00\x01" + string(r.FillBytes(make([]byte, 32))) + string(s.FillBytes(make([]byte, 32)))
}

// revocation makes serial 1 void, in the root cluster's first incarnation.
func (d *mockDomain) revocation(node string) []byte {
	body := encoded(canonical("blocktree/trust-statement"), d.root.keyIDs[0], 1, 1, digest{}, byte(1), node, 1)
	return canonical("blocktree/trust-statement-file", string(body), d.sign(body, "trust statement"), "")
}

func (d *mockDomain) warrant(node string) []byte {
	order := encoded(canonical("blocktree/recovery-warrant", "bt://"+d.root.domain+node), 1, 2, 1, 1)
	return canonical("blocktree/recovery-warrant-file", string(order), d.sign(order, "recovery warrant"))
}

// profile returns the folder of an anonymous profile that names these nodes.
func (d *mockDomain) profile(nodes ...*provingNode) string {
	folder := d.test.TempDir()
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: d.certificate.Raw})
	must(d.test, os.WriteFile(filepath.Join(folder, "root.pem"), root, 0o600))
	var processes []Process
	for _, node := range nodes {
		processes = append(processes, node.Process)
	}
	must(d.test, replaceJSON(filepath.Join(folder, "profile.json"), map[string]any{"processes": processes}))
	return folder
}

func (d *mockDomain) client(profile string, chosen ...Process) *Client {
	client := &Client{Profile: profile, Processes: chosen}
	d.test.Cleanup(func() { client.Close() })
	return client
}

// A provingNode has a real credential. It answers every call, whatever that credential allows, and records the calls.
type provingNode struct {
	Process
	domain *mockDomain
	leaf   *x509.Certificate
	server *grpc.Server

	mutex sync.Mutex
	proof *blocktreev1.GetNodeProofResponse
	// The nodes that Find names in the node's own directory, and the node to which it redirects for all others.
	neighbours []*provingNode
	parent     *provingNode
	proofCount int
	private    []string
}

func (d *mockDomain) node(name string, services ...string) *provingNode {
	return d.nodeAt("127.0.0.1:0", name, services...)
}

func (d *mockDomain) nodeAt(address string, name string, services ...string) *provingNode {
	key, leaf := d.issue(&x509.Certificate{
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		URIs: []*url.URL{{Scheme: "bt", Host: d.root.domain, Path: name}}, DNSNames: []string{tlsName(d.root.domain, name)},
	})
	listener, err := net.Listen("tcp", address)
	must(d.test, err)
	n := &provingNode{Process: Process{name, []string{listener.Addr().String()}}, domain: d, leaf: leaf}
	n.neighbours = []*provingNode{n}
	n.proof = &blocktreev1.GetNodeProofResponse{
		Generation: uint64(strings.Count(name, "/")), News: &blocktreev1.TrustNews{},
	}
	n.certify(1, services...)
	identity := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
	n.server = grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(identity)), grpc.UnknownServiceHandler(n.handle))
	go n.server.Serve(listener)
	d.test.Cleanup(n.server.Stop)
	return n
}

func (n *provingNode) with(body func()) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	body()
}

func (n *provingNode) certify(serial int, services ...string) {
	claims := canonical("blocktree/credential-marks", n.leaf.URIs[0].String())
	claims = encoded(claims, keyIDOf(n.leaf), "", uint32(len(services)))
	claims = encoded(append(claims, canonical(services...)[1:]...), serial, 0)
	chain := encoded(canonical("blocktree/chain"), uint32(1), string(n.leaf.Raw))
	file := canonical("blocktree/credential-file", string(chain), string(claims), n.domain.sign(claims, "credential marks"))
	n.with(func() { n.proof.Credential = append(file, 0, 0) })
}

func (n *provingNode) tell(statement []byte) {
	n.with(func() { n.proof.News.Statements = append(n.proof.News.Statements, statement) })
}

// privateCalls returns the private calls since the last time.
func (n *provingNode) privateCalls() (calls string) {
	n.with(func() { calls, n.private = strings.Join(n.private, " "), nil })
	return calls
}

func (n *provingNode) handle(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	_ = stream.SetHeader(announcement(currentNumber))
	name, request := path.Base(method), &blocktreev1.FindRequest{}
	if name == "Find" {
		_ = stream.RecvMsg(request)
	}
	info := &blocktreev1.FileInfo{Type: blocktreev1.FileType_FILE_TYPE_FILE}
	answer := map[string]proto.Message{
		"OpenSession": &blocktreev1.FilesystemServiceOpenSessionResponse{Session: make([]byte, 16)},
		"Stat":        &blocktreev1.StatResponse{Info: info},
		"Read":        &blocktreev1.ReadResponse{Info: info},
		"Write":       &blocktreev1.WriteResponse{Info: info},
	}[name]
	n.with(func() {
		switch {
		case name == "GetNodeProof":
			n.proofCount++
			answer = proto.Clone(n.proof)
		case name == "Find" && isWithin(path.Dir(n.Path), request.Scope):
			answer = n.find(request.Scope)
		case name != "Check" && name != "GetStatus":
			n.private = append(n.private, name)
		}
	})
	if answer == nil {
		answer = &emptypb.Empty{}
	}
	err := stream.SendMsg(answer)
	if name == "Watch" || name == "Session" {
		<-stream.Context().Done()
	}
	return err
}

// find claims that all nodes have keys.
func (n *provingNode) find(scope string) *blocktreev1.FindResponse {
	if scope != path.Dir(n.Path) && n.parent != nil {
		return &blocktreev1.FindResponse{Answer: &blocktreev1.FindResponse_Redirect{Redirect: &blocktreev1.Redirect{
			Directory: path.Dir(n.parent.Path), LifetimeMs: 30_000,
			Processes: []*blocktreev1.ProcessAddress{{Path: n.parent.Path, Addresses: n.parent.Addresses}},
		}}}
	}
	found := &blocktreev1.FoundProcesses{Directory: scope}
	for _, one := range n.neighbours {
		found.Processes = append(
			found.Processes, &blocktreev1.FoundProcess{Path: one.Path, Addresses: one.Addresses, Services: withKeys})
	}
	return &blocktreev1.FindResponse{Answer: &blocktreev1.FindResponse_Found{Found: found}}
}

var withKeys = []string{"filesystem", "sector"}
