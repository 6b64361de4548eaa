// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A domain is a tree with real processes. It needs btnode and btrpc in the PATH.
type domain struct {
	test    *testing.T
	folder  string
	running map[string]*exec.Cmd
}

// newDomain starts a cluster of processes, /node1 and so on.
func newDomain(t *testing.T, count int) *domain {
	t.Helper()
	for _, program := range []string{"btnode", "btrpc"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	d := &domain{test: t, folder: t.TempDir(), running: map[string]*exec.Cmd{}}
	t.Cleanup(func() {
		for path := range d.running {
			d.kill(path)
		}
	})
	d.run("btnode", "init", "--public", "--trash-days", "0", "--dir", d.home("/node1"), "--listen", newAddress(),
		"--root-key-to", d.home("/root-key.pem"))
	d.start("/node1")
	for i := 2; i <= count; i++ {
		d.add(fmt.Sprintf("/node%d", i))
	}
	eventually(t, "all processes vote", func() bool {
		return strings.Count(d.run("btrpc", "cluster", "status"), "follower") == count-1
	})
	return d
}

// newAddress returns one of the loopback interface that other tests do not use.
func newAddress() string {
	random := rand.New(rand.NewSource(time.Now().UnixNano()))
	return fmt.Sprintf("127.%d.%d.%d:0", 1+random.Intn(254), 1+random.Intn(254), 1+random.Intn(254))
}

func (d *domain) home(path string) string {
	return filepath.Join(d.folder, strings.ReplaceAll(strings.TrimPrefix(path, "/"), "/", "-"))
}

// profile is the owner's.
func (d *domain) profile() string { return filepath.Join(d.home("/node1"), "profile") }

// run runs a program that must succeed, with the owner's profile, and returns what it prints.
func (d *domain) run(name string, arguments ...string) string {
	d.test.Helper()
	command := exec.Command(name, arguments...)
	command.Env = append(os.Environ(), "BLOCKTREE_PROFILE="+d.profile())
	output, err := command.CombinedOutput()
	if err != nil {
		d.test.Fatalf("%s %s: %v\n%s", name, strings.Join(arguments, " "), err, output)
	}
	return string(output)
}

// add gives one more process its credential, and starts it.
func (d *domain) add(path string) {
	d.test.Helper()
	d.addWithServices(path, "sector,filesystem")
}

func (d *domain) addWithServices(path string, services string) {
	d.test.Helper()
	home := d.home(path)
	request := d.run("btnode", "request", "--dir", home, "--listen", newAddress())
	d.write(home+".request", request)
	answer := d.run("btrpc", "node", "add", path, "--services", services, "--request", home+".request")
	d.write(home+".join", answer)
	d.run("btnode", "join", "--dir", home, "--credential", home+".join")
	d.start(path)
}

func (d *domain) write(name string, text string) {
	d.test.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		d.test.Fatal(err)
	}
}

// start starts a process, and waits until it serves.
func (d *domain) start(path string) {
	d.test.Helper()
	log, err := os.OpenFile(d.home(path)+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		d.test.Fatal(err)
	}
	defer log.Close()
	command := exec.Command("btnode", "run", "--dir", d.home(path))
	command.Stderr = log
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := command.StdoutPipe()
	if err != nil {
		d.test.Fatal(err)
	}
	if err := command.Start(); err != nil {
		d.test.Fatal(err)
	}
	d.running[path] = command
	line := make([]byte, 256)
	if count, err := output.Read(line); err != nil || !strings.HasPrefix(string(line[:count]), "ready ") {
		d.test.Fatalf("%s does not begin: %s %v", path, line[:count], err)
	}
}

// kill ends a process without a warning.
func (d *domain) kill(path string) {
	if command := d.running[path]; command != nil {
		_ = command.Process.Kill()
		_ = command.Wait()
		delete(d.running, path)
	}
}

// leader returns the process that leads the cluster of the root directory.
func (d *domain) leader() string {
	d.test.Helper()
	var leader string
	eventually(d.test, "a process leads", func() bool {
		for _, line := range strings.Split(d.run("btrpc", "cluster", "status"), "\n") {
			if strings.HasPrefix(line, "leader:") {
				leader = strings.TrimSpace(strings.TrimPrefix(line, "leader:"))
			}
		}
		return d.running[leader] != nil
	})
	return leader
}

// client returns a client with the owner's profile, or with that of another user.
func (d *domain) client(profile ...string) *Client {
	client := &Client{Profile: d.profile()}
	if len(profile) > 0 {
		client.Profile = profile[0]
	}
	d.test.Cleanup(func() { client.Close() })
	return client
}

// addUser returns the profile of a new user.
func (d *domain) addUser(path string) string {
	d.test.Helper()
	profile := filepath.Join(d.folder, "profile"+strings.ReplaceAll(path, "/", "-"))
	d.run("btrpc", "user", "add", path, "--create-profile", profile)
	return profile
}

// eventually waits for a condition. The limit is for what hangs.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(5 * time.Minute); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("never: " + what)
		}
	}
}

// limited returns a context for operations that should succeed.
func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	t.Cleanup(cancel)
	return ctx
}
