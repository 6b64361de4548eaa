// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

// A redirect names the processes of another directory, which answer for a path.
type redirect struct {
	directory string
	processes []Process
	// How long the client may remember it.
	lifetime time.Duration
	// The path to ask for, if symbolic links lead to another one; otherwise empty.
	path string
}

// redirectLifetimeMax is how long a redirect is remembered at most.
const redirectLifetimeMax = 30 * time.Second

// newRedirect reads an error with the reason REDIRECTED.
func newRedirect(answer *Error) (*redirect, error) {
	if answer.redirect != nil {
		return answer.redirect, nil
	}
	metadata := answer.Metadata
	result := &redirect{directory: metadata["directory"], path: metadata["path"]}
	if !isClean(result.directory) {
		return nil, malformed("directory")
	}
	if result.path != "" && !isClean(result.path) {
		return nil, malformed("path")
	}
	milliseconds, err := strconv.ParseUint(metadata["lifetime_ms"], 10, 32)
	if err != nil {
		return nil, malformed("lifetime_ms")
	}
	result.lifetime = lifetime(milliseconds)
	if metadata["processes"] == "" {
		return result, nil
	}
	for _, text := range strings.Split(metadata["processes"], ";") {
		parts := strings.SplitN(text, "=", 2)
		name, err := url.PathUnescape(parts[0])
		if err != nil || len(parts) != 2 || !isClean(name) || path.Dir(name) != result.directory {
			return nil, malformed("processes")
		}
		process := Process{Path: name}
		if parts[1] != "" {
			process.Addresses = strings.Split(parts[1], ",")
		}
		result.processes = append(result.processes, process)
	}
	return result, nil
}

// redirectedAnswer returns the error for an answer of the discovery service that names other processes.
func redirectedAnswer(others *blocktreev1.Redirect) error {
	result := &redirect{directory: others.Directory, lifetime: lifetime(uint64(others.LifetimeMs))}
	if !isClean(others.Directory) {
		return malformed("directory")
	}
	for _, process := range others.Processes {
		result.processes = append(result.processes, Process{Path: process.Path, Addresses: process.Addresses})
	}
	return &Error{
		Code: codes.FailedPrecondition, Reason: reasonRedirected, Message: "the nodes of " + others.Directory + " answer",
		redirect: result,
	}
}

func lifetime(milliseconds uint64) time.Duration {
	if milliseconds > uint64(redirectLifetimeMax/time.Millisecond) {
		return redirectLifetimeMax
	}
	return time.Duration(milliseconds) * time.Millisecond
}

func malformed(field string) *Error {
	return &Error{
		Code: codes.Internal, Reason: "MALFORMED_ANSWER", Message: "a node gave an answer that breaks the schema",
		Metadata: map[string]string{"field": field},
	}
}

// isClean reports whether a text is a path as processes write it.
func isClean(text string) bool { return strings.HasPrefix(text, "/") && path.Clean(text) == text }

// isBelow reports whether a path lies below a directory.
func isBelow(to string, directory string) bool { return to != directory && isWithin(to, directory) }

// isWithin reports whether a path is a directory, or lies below it.
func isWithin(to string, directory string) bool {
	return directory == "/" || to == directory || strings.HasPrefix(to, directory+"/")
}
