// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"
)

// privateOperations are by the call that each must bring to a node of the root directory.
var privateOperations = map[string]func(context.Context, *Client){
	"Stat":      func(ctx context.Context, c *Client) { c.Stat(ctx, "/file") },
	"Read":      func(ctx context.Context, c *Client) { c.ReadFile(ctx, "/file") },
	"Write":     func(ctx context.Context, c *Client) { c.WriteFile(ctx, "/file", nil) },
	"Rename":    func(ctx context.Context, c *Client) { c.Rename(ctx, "/site/file", "/file") },
	"OpenFile":  func(ctx context.Context, c *Client) { (&lockLease{client: c, path: "/file"}).open(ctx, true) },
	"Watch":     func(ctx context.Context, c *Client) { c.Watch(ctx, "/", nil).Next() },
	"Send":      func(ctx context.Context, c *Client) { c.Send(ctx, "/", "service", nil) },
	"ListHosts": func(ctx context.Context, c *Client) { c.CallAll(ctx, "/", "service", nil) },
	"Find":      func(ctx context.Context, c *Client) { c.CallNearest(ctx, "/folder", "service", nil) },
	"Attach":    func(ctx context.Context, c *Client) { c.Serve(ctx, "/", "service", nil) },
	"Take": func(ctx context.Context, c *Client) {
		c.Channel("/", "stock").Invoke(ctx, "/shop.Stock/Take", &emptypb.Empty{}, &emptypb.Empty{})
	},
	"Copy": func(ctx context.Context, c *Client) {
		c.files().Copy(ctx, &blocktreev1.CopyRequest{Source: "/file", Header: &blocktreev1.WriteHeader{Path: "/site/a"}})
	},
	"HoldLock": func(ctx context.Context, c *Client) {
		blocktreev1.NewLockServiceClient(c).HoldLock(ctx, &blocktreev1.HoldLockRequest{Path: "/file"})
	},
}

func TestRefusedNodesGetNoPrivateCall(t *testing.T) {
	for _, kind := range []string{"keyless", "revoked", "outdated", "foreign", "borrowed"} {
		domain := newMockDomain(t)
		good, bad := domain.node("/good", withKeys...), domain.node("/bad", withKeys...)
		known := []*provingNode{bad, good}
		bad.with(func() { bad.neighbours = []*provingNode{bad, good} })
		switch kind {
		case "keyless":
			bad.certify(1, "sector")
		case "revoked":
			good.tell(domain.revocation("/bad"))
		case "outdated":
			good.with(func() { good.proof.News.Warrants = [][]byte{domain.warrant("/good")} })
		case "foreign":
			bad = domain.node("/site/bad", withKeys...)
			bad.with(func() { bad.parent = good })
			known = []*provingNode{bad}
		case "borrowed":
			other := domain.node("/bad", withKeys...)
			bad.with(func() { bad.proof = other.proof })
		}
		for name, operation := range privateOperations {
			ctx, cancel := context.WithCancel(limited(t))
			client, ended, calls := domain.client(domain.profile(known...)), make(chan struct{}), ""
			go func() {
				defer close(ended)
				operation(ctx, client)
			}()
			eventually(t, kind+": a node gets "+name, func() bool {
				if leaked := bad.privateCalls(); leaked != "" {
					t.Fatalf("the %s node gets %s", kind, leaked)
				}
				calls += good.privateCalls()
				return strings.Contains(calls, name)
			})
			cancel()
			<-ended
		}
	}
}

func expectRefusal(t *testing.T, err error, cause verdict) {
	t.Helper()
	if failure := newError(err); failure.Reason != reasonNodeRefused || failure.Code != codes.Unavailable ||
		failure.Metadata["cause"] != string(cause) || failure.MayBeDone {
		t.Errorf("the error is %v instead of %s", err, cause)
	}
}

// statOnce makes one attempt at the first node of the root directory.
func statOnce(t *testing.T, client *Client) error {
	must(t, client.begin())
	files := blocktreev1.NewFilesystemServiceClient(client.route("/").all()[0].connection(shortCall))
	return errorOf(files.Stat(limited(t), &blocktreev1.StatRequest{Path: "/file"}))
}

func TestStorageOnlyNodesAnswerOnlyOperationalCalls(t *testing.T) {
	domain, ctx := newMockDomain(t), limited(t)
	disk := domain.node("/site/disk", "sector")
	client := domain.client(domain.profile(disk))
	expectRefusal(t, client.Remove(ctx, "/site/file"), verdictKeyless)
	expectRefusal(t, client.Serve(ctx, "/site", "service", nil), verdictKeyless)
	expectReason(t, client.Remove(ctx, "/file"), reasonCrossGeneration)
	request := &blocktreev1.ClusterServiceGetStatusRequest{}
	must(t, errorOf(blocktreev1.NewClusterServiceClient(client).GetStatus(ctx, request)))

	parent := domain.node("/parent", withKeys...)
	disk.with(func() { disk.parent = parent })
	must(t, client.Remove(ctx, "/site/file"))
	if leaked, calls := disk.privateCalls(), parent.privateCalls(); leaked != "" || calls != "OpenSession Remove" {
		t.Errorf("the storage-only node gets %q, and the parent %q", leaked, calls)
	}
}

func TestTheWayUpMayComeFromACache(t *testing.T) {
	domain := newMockDomain(t)
	site, parent := domain.node("/site/node", withKeys...), domain.node("/parent", withKeys...)
	site.with(func() { site.neighbours = []*provingNode{parent} })
	must(t, errorOf(domain.client(domain.profile(site)).Stat(limited(t), "/file")))
	if leaked := site.privateCalls(); leaked != "" {
		t.Errorf("the site gets %s", leaked)
	}
}

func TestSavedProofsAndRevocations(t *testing.T) {
	domain := newMockDomain(t)
	old, other := domain.node("/old", withKeys...), domain.node("/other", withKeys...)
	profile := domain.profile(old, other)
	for i := 0; i < 2; i++ {
		client := domain.client(profile)
		must(t, statOnce(t, client))
		eventually(t, "both answers are saved", func() bool {
			return len(readTrustFile(profile, domain.root, nil).log.answers) == 2
		})
		client.Close()
	}
	old.with(func() {
		if old.proofCount != 1 {
			t.Errorf("two programs have asked for %d proofs", old.proofCount)
		}
	})

	// The minute's check ends a stream at the removed node.
	client := domain.client(profile)
	watch, err := client.files().Watch(limited(t), &blocktreev1.WatchRequest{Path: "/"})
	must(t, err)
	must(t, errorOf(watch.Recv()))
	other.tell(domain.revocation("/old"))
	client.trust.with(func() { client.trust.log.checks["/"] -= memberInterval.Milliseconds() })
	client.checks.checkForStreams("/", &newsCheck{})
	if _, err := watch.Recv(); newError(err).Code != codes.Unavailable {
		t.Errorf("the watch ends with %v", err)
	}
	eventually(t, "the revocation is saved", func() bool {
		return readTrustFile(profile, domain.root, nil).trust.isGone("/old")
	})
	other.server.Stop()
	expectRefusal(t, statOnce(t, domain.client(profile)), verdictRevoked)

	old.certify(2, withKeys...)
	must(t, statOnce(t, domain.client(profile)))
}

func TestAnotherKeyAfterAReconnectNeedsItsOwnProof(t *testing.T) {
	domain := newMockDomain(t)
	first := domain.node("/node", withKeys...)
	client := domain.client(domain.profile(first))
	must(t, statOnce(t, client))
	first.server.Stop()
	second := domain.nodeAt(first.Addresses[0], "/node", "sector")
	eventually(t, "the new key is refused", func() bool { return newError(statOnce(t, client)).isKeyless() })
	if leaked := second.privateCalls(); leaked != "" {
		t.Errorf("the new key gets %s", leaked)
	}
}

func TestChosenNodesLeaveNoWarrant(t *testing.T) {
	domain := newMockDomain(t)
	restored, other := domain.node("/restored", withKeys...), domain.node("/other", withKeys...)
	restored.with(func() { restored.proof.News.Warrants = [][]byte{domain.warrant("/restored")} })
	restored.tell(domain.revocation("/other"))
	profile := domain.profile(other)
	must(t, statOnce(t, domain.client(profile, restored.Process)))
	must(t, statOnce(t, domain.client(profile)))

	profile = domain.profile(restored)
	must(t, statOnce(t, domain.client(profile)))
	eventually(t, "the revocation is saved", func() bool {
		return readTrustFile(profile, domain.root, readLives(profile, domain.root)).trust.isGone("/other")
	})
	expectRefusal(t, statOnce(t, domain.client(profile, other.Process)), verdictRevoked)
	must(t, os.Remove(filepath.Join(profile, livesFileName)))
	must(t, statOnce(t, domain.client(profile, other.Process)))
}

func TestRunningClientGivesUpADeletedWarrant(t *testing.T) {
	domain := newMockDomain(t)
	restored, other := domain.node("/restored", withKeys...), domain.node("/other", withKeys...)
	restored.with(func() { restored.proof.News.Warrants = [][]byte{domain.warrant("/restored")} })
	restored.tell(domain.revocation("/other"))
	profile := domain.profile(restored)
	must(t, statOnce(t, domain.client(profile)))
	eventually(t, "the revocation is saved", func() bool {
		return readTrustFile(profile, domain.root, readLives(profile, domain.root)).trust.isGone("/other")
	})
	// Each has read the warrant, and has not asked the node yet.
	first, second := domain.client(profile, other.Process), domain.client(profile, other.Process)
	must(t, first.begin())
	must(t, second.begin())
	file := filepath.Join(profile, livesFileName)
	must(t, os.WriteFile(file, []byte("{"), 0o600))
	expectRefusal(t, statOnce(t, first), verdictRevoked)
	must(t, os.Remove(file))
	must(t, statOnce(t, second))
	if _, err := os.Stat(file); err == nil {
		t.Error("the warrant was written back")
	}
}

func TestReadOnlyProfileBesideAStoppedNode(t *testing.T) {
	domain := newMockDomain(t)
	running, stopped := domain.node("/running", withKeys...), domain.node("/stopped", withKeys...)
	stopped.server.Stop()
	profile := domain.profile(running, stopped)
	must(t, os.Chmod(profile, 0o500))
	defer os.Chmod(profile, 0o700)
	client := domain.client(profile)
	must(t, statOnce(t, client))
	if wait, _ := client.checks.advance(client.route("/").all()[0], true); wait > 0 {
		t.Errorf("the next call waits for %v", wait)
	}
	if files, _ := os.ReadDir(profile); len(files) != 2 {
		t.Errorf("the profile has %d files", len(files))
	}
}

func TestSessionsCarryNoForeignPath(t *testing.T) {
	domain := newMockDomain(t)
	session, err := domain.client(domain.profile(domain.node("/site/node", withKeys...))).files().Session(limited(t))
	must(t, err)
	send := func(path string) error {
		stat := &blocktreev1.FilesystemOperation_Stat{Stat: &blocktreev1.StatRequest{Path: path}}
		return session.Send(
			&blocktreev1.FilesystemServiceSessionRequest{Operations: []*blocktreev1.FilesystemOperation{{Operation: stat}}})
	}
	must(t, send("/site/file"))
	expectReason(t, send("/site/../file"), reasonCrossGeneration)
}

func TestShownPaths(t *testing.T) {
	for expected, request := range map[string]any{
		"[/a]":     &blocktreev1.MakeSymbolicLinkRequest{Path: "/a", Target: "/b"},
		"[/known]": &blocktreev1.StatRequest{Known: &blocktreev1.KnownFile{Path: "/known"}},
		"[/s /t]":  &blocktreev1.KeepFilesRequest{OpenFiles: []string{"/s/n@1", "/t/n@2", "malformed"}},
		"[/site]":  &blocktreev1.SendRequest{Actor: "/site/n@1", Origin: &blocktreev1.Origin{Actor: "/n@1"}},
		"[/]":      &blocktreev1.AddCredentialRequest{RootSignature: []byte{1}},
		"[]":       nil,
	} {
		if found := fmt.Sprint(shownPaths(request)); found != expected {
			t.Errorf("%v has the paths %s", request, found)
		}
	}
}
