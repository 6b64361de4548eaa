// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"fmt"
	"os"
	"testing"
)

func TestRememberedMembers(t *testing.T) {
	known := &profile{folder: t.TempDir(), processes: []Process{{"/a", []string{"a:1"}}}}
	expect := func(expected string) {
		t.Helper()
		if found := fmt.Sprint(newMemory(known).startingProcesses()); found != expected {
			t.Errorf("the next program begins with %s, not %s", found, expected)
		}
	}
	isGone := func(string) bool { return true }
	var members []Process
	for i := 0; i < 100; i++ {
		members = append(members, Process{fmt.Sprint("/n", i), []string{"n:1"}})
	}
	newMemory(known).noteMembers("/", members, isGone)
	if count := len(newMemory(known).startingProcesses()); count != 1+rememberedCountMax {
		t.Errorf("%d processes are known", count)
	}
	members = []Process{known.processes[0], {"/b", []string{"b:1"}}, {"/site/c", []string{"c:1"}}}
	newMemory(known).noteMembers("/", members, isGone)
	expect("[{/a [a:1]} {/b [b:1]}]")
	newMemory(known).noteMembers("/", members[:1], func(string) bool { return false })
	expect("[{/a [a:1]} {/b [b:1]}]")
	newMemory(known).noteUnreachable("a:1", dialTimeout)
	expect("[{/b [b:1]} {/a [a:1]}]")

	next := newMemory(known)
	before, err := os.Stat(next.file)
	must(t, err)
	isDue := next.isCheckDue("/")
	next.noteMembers("/", members, isGone)
	if after, err := os.Stat(next.file); err != nil || isDue || !os.SameFile(before, after) {
		t.Error("unchanged members cost a call or a write")
	}
	known.processes = []Process{{"/a", []string{"copy:1"}}}
	expect("[{/a [copy:1]}]")
}
