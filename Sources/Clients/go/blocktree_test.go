// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectReason(t *testing.T, err error, reason string) {
	t.Helper()
	if newError(err).Reason != reason {
		t.Errorf("%v instead of %s", err, reason)
	}
}

func TestFiles(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	must(t, client.MkdirAll(ctx, "/a/b"))
	must(t, client.WriteFile(ctx, "/a/letter.txt", []byte("Hello.\n")))
	must(t, client.Rename(ctx, "/a/letter.txt", "/a/b/letter.txt"))
	letter, err := client.ReadFile(ctx, "/a/b/letter.txt")
	if must(t, err); string(letter) != "Hello.\n" {
		t.Errorf("read %q", letter)
	}
	info, err := client.Stat(ctx, "/a/b/letter.txt")
	must(t, err)
	if info.Name() != "letter.txt" || info.Size() != 7 || info.Mode() != 0o644 || time.Since(info.ModTime()) > time.Hour {
		t.Errorf("the file is %v", info)
	}
	if info, err := client.Stat(ctx, "/a"); err != nil || !info.IsDir() {
		t.Errorf("the directory is %v, %v", info, err)
	}
	must(t, client.WriteFile(ctx, "/empty", nil))
	if empty, err := client.ReadFile(ctx, "/empty"); err != nil || len(empty) != 0 {
		t.Errorf("read %q, %v", empty, err)
	}

	for _, expected := range []struct {
		err    error
		path   string
		target error
		reason string
	}{
		{client.Download(ctx, "/no/such/file", io.Discard), "/no/such/file", fs.ErrNotExist, "NOT_FOUND"},
		{client.Mkdir(ctx, "/a"), "/a", fs.ErrExist, "ALREADY_EXISTS"},
		{client.Remove(ctx, "/a"), "/a", nil, "NOT_EMPTY"},
		{client.WriteFile(ctx, "/a", nil), "/a", nil, "IS_DIRECTORY"},
		{client.Rename(ctx, "/no", "/yes"), "/no to /yes", fs.ErrNotExist, "NOT_FOUND"},
	} {
		var failure *Error
		if !errors.As(expected.err, &failure) || failure.Reason != expected.reason {
			t.Errorf("%v, and not %s", expected.err, expected.reason)
		}
		if !strings.HasPrefix(expected.err.Error(), expected.path+": ") {
			t.Errorf("%v does not name %s", expected.err, expected.path)
		}
		if expected.target != nil && !errors.Is(expected.err, expected.target) {
			t.Errorf("%v is not %v", expected.err, expected.target)
		}
	}
	ann := domain.client(domain.addUser("/ann"))
	if err := ann.Remove(ctx, "/a/b/letter.txt"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Ann gets %v", err)
	}
	must(t, client.Remove(ctx, "/a/b/letter.txt"))
	if _, err := client.Stat(ctx, "/a/b/letter.txt"); !errors.Is(err, fs.ErrNotExist) || status.Code(err) != codes.NotFound {
		t.Errorf("after the removal: %v", err)
	}
}

func TestOptions(t *testing.T) {
	client, ctx := newDomain(t, 1).client(), limited(t)
	missing, _ := client.Stat(ctx, "/file")
	first, err := client.With(IfUnchanged(missing)).Upload(ctx, "/file", strings.NewReader("first"))
	must(t, err)
	expectReason(t, client.With(IfUnchanged(nil)).WriteFile(ctx, "/file", nil), "ALREADY_EXISTS")
	must(t, client.Append(ctx, "/file", make([]byte, stepByteCountMax+1)))
	stale := client.With(IfUnchanged(first))
	expectReason(t, stale.Create(ctx, "/file").Close(), "FILE_CHANGED")
	expectReason(t, stale.Remove(ctx, "/file"), "FILE_CHANGED")
	expectReason(t, stale.Rename(ctx, "/file", "/other"), "INVALID_REQUEST")
	local, err := os.Stat(t.TempDir())
	must(t, err)
	expectReason(t, client.With(IfUnchanged(local)).WriteFile(ctx, "/file", nil), "INVALID_REQUEST")
	present, err := client.Stat(ctx, "/file")
	if must(t, err); present.Size() != first.Size()+stepByteCountMax+1 {
		t.Errorf("the file has %d bytes", present.Size())
	}
	must(t, client.With(IfUnchanged(present)).Remove(ctx, "/file"))
}

func TestRedirects(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	must(t, client.MkdirAll(ctx, "/site/people"))
	domain.add("/site/nas1")
	eventually(t, "the site has a cluster of its own", func() bool {
		info, err := client.Stat(ctx, "/site")
		return err == nil && info.Sys().(*blocktreev1.FileInfo).ServedByGeneration != 0
	})
	bea := domain.client(domain.addUser("/site/people/bea"))
	for _, one := range []*Client{client, domain.client()} {
		must(t, one.WriteFile(ctx, "/site/file", []byte("there")))
		must(t, one.MkdirAll(ctx, "/site/deep/er"))
		must(t, one.Rename(ctx, "/site/file", "/site/renamed"))
		must(t, one.Remove(ctx, "/site/renamed"))
		must(t, one.WriteFile(ctx, "/site/deep/file", []byte("there")))
		must(t, one.WriteFile(ctx, "/file", []byte("here")))
		info, err := one.Stat(ctx, "/site/deep/file")
		must(t, err)
		if generation := info.Sys().(*blocktreev1.FileInfo).FileId.Generation; generation != 2 {
			t.Errorf("the file belongs to generation %d", generation)
		}
	}
	for path, expected := range map[string]string{"/site/deep/file": "there", "/file": "here"} {
		if found, err := bea.ReadFile(ctx, path); err != nil || string(found) != expected {
			t.Errorf("%s: %q, %v", path, found, err)
		}
	}

	// A snapshot and a transaction go to the cluster of their directory, also through a link.
	link := &blocktreev1.MakeSymbolicLinkRequest{Path: "/link", Target: "site/deep"}
	_, err := client.files().MakeSymbolicLink(ctx, link)
	must(t, err)
	for _, directory := range []string{"/site/deep", "/link"} {
		must(t, domain.client().Transact(ctx, directory, func(tx *Transaction) error {
			content, err := tx.ReadFile("file")
			tx.WriteFile("copy", append(content, directory...))
			return err
		}))
		expectContent(t, client, "/site/deep/copy", "there"+directory)
	}

	// Calls about an open file find its process, even from a client that has never called the site.
	request := &blocktreev1.OpenFileRequest{Path: "/site/deep/file", Writes: true}
	opened, err := client.files().OpenFile(ctx, request)
	if must(t, err); request.Operation != nil {
		t.Error("the caller's request was changed")
	}
	files, address := domain.client().files(), opened.OpenFile
	_, err = files.LockFile(ctx, &blocktreev1.LockFileRequest{OpenFile: address, Kind: blocktreev1.LockKind_LOCK_KIND_SHARED})
	must(t, err)
	write, err := files.Write(ctx)
	must(t, err)
	header := &blocktreev1.WriteHeader{OpenFile: address, WriteMode: blocktreev1.WriteMode_WRITE_MODE_APPEND}
	must(t, write.Send(&blocktreev1.WriteRequest{Header: header, Data: []byte("!")}))
	_, err = write.CloseAndRecv()
	must(t, err)
	read, err := files.Read(ctx, &blocktreev1.ReadRequest{OpenFile: address})
	must(t, err)
	if answer, err := read.Recv(); answer.GetInfo().GetSize() != uint64(len("there!")) {
		t.Errorf("read %v, %v", answer, err)
	}
	_, err = files.CloseFiles(ctx, &blocktreev1.CloseFilesRequest{OpenFiles: []string{address}})
	must(t, err)
	_, err = client.TryLock(ctx, request.Path, nil)
	must(t, err)
}

func TestCredentials(t *testing.T) {
	domain := newDomain(t, 1)
	ctx := limited(t)
	for _, expected := range []struct{ name, text string }{{"expired", "expired"}, {"removed", "refuses the credential"}} {
		profile := domain.addUser("/" + expected.name)
		client := domain.client(profile)
		_, err := client.Stat(ctx, "/")
		must(t, err)
		client.Close()
		if expected.name == "expired" {
			expire(t, domain.profile(), profile)
		} else {
			domain.run("btrpc", "user", "remove", "/"+expected.name)
		}
		eventually(t, expected.name+" is refused", func() bool { _, err = client.Stat(ctx, "/"); return err != nil })
		var failure *Error
		if !errors.As(err, &failure) || failure.Reason != "CREDENTIAL_REFUSED" || !strings.Contains(err.Error(), expected.text) {
			t.Errorf("%s: %v", expected.name, err)
		}
		if !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%v is no refusal", err)
		}
	}
}

func TestMovedProfileDoesNotBecomeAnonymous(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "ann")
	newDomain(t, 1).run("btrpc", "user", "add", "/ann", "--create-profile", folder)
	profile, err := readProfile(folder)
	must(t, err)
	must(t, os.Rename(folder, folder+".moved"))
	if _, err := profile.credential(); err == nil {
		t.Error("a connection would be anonymous")
	}
	must(t, os.Rename(folder+".moved", folder))
	_, err = profile.credential()
	must(t, err)
}

func TestProfileSavedOnWindows(t *testing.T) {
	domain, folder := newDomain(t, 1), t.TempDir()
	for _, name := range []string{"root.pem", "profile.json", "credential.pem", "key.pem"} {
		text, err := os.ReadFile(filepath.Join(domain.profile(), name))
		must(t, err)
		saved := "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n")
		must(t, os.WriteFile(filepath.Join(folder, name), []byte(saved), 0o600))
	}
	profile, err := readProfile(folder)
	must(t, err)
	_, err = profile.credential()
	must(t, err)

	repeated := `{"processes": [{"path": "/a"}, {"path": "/b", "addresses": [], "addresses": []}]}`
	must(t, os.WriteFile(filepath.Join(folder, "profile.json"), []byte(repeated), 0o600))
	if _, err = readProfile(folder); err == nil || !strings.Contains(err.Error(), `"addresses" is given twice`) {
		t.Errorf("a repeated name gives %v", err)
	}
}

// expire replaces the certificate in a profile by the same one with a time in the past.
func expire(t *testing.T, authority string, profile string) {
	t.Helper()
	issuer, err := tls.LoadX509KeyPair(filepath.Join(authority, "authority.pem"), filepath.Join(authority, "authority-key.pem"))
	must(t, err)
	above, err := x509.ParseCertificate(issuer.Certificate[0])
	must(t, err)
	name := filepath.Join(profile, "credential.pem")
	chain, err := os.ReadFile(name)
	must(t, err)
	block, rest := pem.Decode(chain)
	former, err := x509.ParseCertificate(block.Bytes)
	must(t, err)
	former.NotBefore, former.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	former.ExtraExtensions = former.Extensions
	key := former.PublicKey.(*ecdsa.PublicKey)
	block.Bytes, err = x509.CreateCertificate(rand.Reader, former, above, key, issuer.PrivateKey)
	must(t, err)
	must(t, os.WriteFile(name, append(pem.EncodeToMemory(block), rest...), 0o600))
}

func TestServices(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	serving, stop := context.WithCancel(ctx)
	told := make(chan string, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- client.Serve(serving, "/", "shout", func(_ context.Context, message *Message) ([]byte, error) {
			if !message.IsCall {
				told <- string(message.Data)
			} else if len(message.Data) == 0 {
				return nil, Refusal("say something")
			}
			return bytes.ToUpper(message.Data), nil
		})
	}()
	ann := domain.client(domain.addUser("/ann"))
	call := func() bool {
		answer, err := ann.Call(ctx, "/", "shout", []byte("hello"))
		return err == nil && string(answer) == "HELLO"
	}
	eventually(t, "the service answers", call)
	must(t, ann.Send(ctx, "/", "shout", []byte("psst")))
	if heard := <-told; heard != "psst" {
		t.Errorf("the service hears %q", heard)
	}
	var failure *Error
	if _, err := ann.Call(ctx, "/", "shout", nil); !errors.As(err, &failure) || failure.Metadata["refusal"] != "say something" {
		t.Errorf("nothing is answered with %v", err)
	}
	stop()
	if err := <-ended; err != context.Canceled {
		t.Errorf("the service ends with %v", err)
	}
	go func() {
		ended <- client.Serve(ctx, "/", "shout", func(context.Context, *Message) ([]byte, error) {
			return []byte("HELLO"), nil
		})
	}()
	eventually(t, "the service answers again", call)
	client.Close()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the service of a closed client ends with %v", err)
	}
	if err := ann.Serve(ctx, "/", "shout", nil); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Ann may host: %v", err)
	}
}

func TestMessagesAvoidStorageOnlyNodes(t *testing.T) {
	domain := newDomain(t, 1)
	domain.addWithServices("/disk", "sector")
	client, ctx := domain.client(), limited(t)
	var processes []*process
	eventually(t, "both nodes are found", func() bool {
		processes, _ = client.members(ctx, "/")
		return len(processes) > 0 && len(client.nodesIn("/")) == 2
	})
	if len(processes) != 1 || processes[0].path != "/node1" {
		t.Errorf("%d nodes carry messages, first %s", len(processes), processes[0].path)
	}
}

func TestServiceReturnsBesideARunningHandler(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	begun := make(chan struct{})
	go client.Serve(ctx, "/", "work", func(_ context.Context, message *Message) ([]byte, error) {
		if len(message.Data) > 0 {
			close(begun)
			<-ctx.Done()
		}
		return nil, nil
	})
	call := func() bool {
		_, err := client.Call(ctx, "/", "work", nil)
		return err == nil
	}
	eventually(t, "the service answers", call)
	go client.Call(ctx, "/", "work", []byte("long"))
	<-begun
	domain.kill("/node1")
	domain.start("/node1")
	eventually(t, "the service answers again", call)
}

func TestMessagesNeedNoParentCluster(t *testing.T) {
	domain := newDomain(t, 1)
	domain.run("btrpc", "mkdir", "/site")
	domain.add("/site/node2")
	domain.run("btrpc", "mkdir", "/site/people")
	ann := domain.client(domain.addUser("/site/people/ann"))
	domain.kill("/node1")
	_, err := ann.Call(limited(t), "/site", "missing", nil)
	expectReason(t, err, "NO_SUCH_SERVICE")
}

func TestConfirmedMessagesOutlastTheService(t *testing.T) {
	ctx, stop := context.WithCancel(limited(t))
	result := errors.New("the message was not handled")
	mailbox := newMailbox(ctx, func(handling context.Context, _ *Message) ([]byte, error) {
		<-ctx.Done()
		result = handling.Err()
		return nil, nil
	})
	mailbox.add(&blocktreev1.Message{})
	stop()
	mailbox.close()
	must(t, result)
}

// A process that is reached by the port of another program, as btrpc forward opens one.
func TestChosenAddress(t *testing.T) {
	domain := newDomain(t, 1)
	known, err := readProfile(domain.profile())
	must(t, err)
	client, ctx := domain.client(), limited(t)
	client.Processes = []Process{{Path: "/node1", Addresses: []string{"127.0.0.1:1", known.processes[0].Addresses[0]}}}
	must(t, client.WriteFile(ctx, "/file", nil))
}

func TestUnusableProfiles(t *testing.T) {
	empty, broken := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(filepath.Join(broken, "root.pem"), []byte("nonsense"), 0o600))
	for _, expected := range []struct{ folder, text string }{
		{filepath.Join(empty, "missing"), "btrpc setup"}, {empty, "btrpc setup"}, {broken, "has no certificate"},
	} {
		_, err := (&Client{Profile: expected.folder}).Stat(context.Background(), "/file")
		var failure *Error
		if !errors.As(err, &failure) || failure.Reason != "PROFILE" || !strings.Contains(err.Error(), expected.text) {
			t.Errorf("%s gives %v", expected.folder, err)
		}
		if errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%v looks like a missing file of the domain", err)
		}
	}
}

func TestUnreachableProcesses(t *testing.T) {
	domain := newDomain(t, 1)
	known, err := readProfile(domain.profile())
	must(t, err)
	listener, err := net.Listen("tcp", newAddress())
	must(t, err)
	closed := listener.Addr().String()
	must(t, listener.Close())
	for _, expected := range []struct {
		process Process
		text    string
	}{
		{Process{Path: "/site/nas1", Addresses: []string{closed}}, "btrpc forward /site/nas1"},
		{Process{Path: "/other", Addresses: known.processes[0].Addresses}, "another node or domain answers at"},
	} {
		client := domain.client()
		client.Processes = []Process{expected.process}
		eventually(t, "the error says: "+expected.text, func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, err := client.Stat(ctx, "/")
			return errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), expected.text)
		})
	}
}

func TestRedirectText(t *testing.T) {
	metadata := map[string]string{
		"directory": "/a;b", "lifetime_ms": "60000", "processes": "/a%3bb/n%251=127.0.0.1:1,[::1]:2;/a%3bb/n2=",
	}
	found, err := newRedirect(&Error{Metadata: metadata})
	must(t, err)
	if len(found.processes) != 2 || found.processes[0].Path != "/a;b/n%1" || len(found.processes[0].Addresses) != 2 ||
		found.lifetime != 30*time.Second {
		t.Errorf("%+v", found)
	}
	for name, value := range map[string]string{
		"directory": "", "path": "relative", "lifetime_ms": "-1", "processes": "/elsewhere/n=127.0.0.1:1",
	} {
		wrong := map[string]string{name: value}
		for other, text := range metadata {
			if other != name {
				wrong[other] = text
			}
		}
		if _, err := newRedirect(&Error{Metadata: wrong}); err == nil {
			t.Errorf("%s=%s is taken", name, value)
		}
	}
}
