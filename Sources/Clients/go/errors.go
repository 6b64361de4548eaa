// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"sort"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Error is the error of an operation that a process refused, or that could not reach one. Get it with [errors.As]:
//
//	var failure *blocktree.Error
//	if errors.As(err, &failure) && failure.Reason == "NOT_EMPTY" { … }
//
// [errors.Is] compares it with [fs.ErrNotExist], [fs.ErrExist], [fs.ErrPermission], [context.DeadlineExceeded] and
// [context.Canceled].
type Error struct {
	// Code is the status code of gRPC.
	Code codes.Code
	// Reason says more than the code, and does not change between releases: see blocktreev1.Reason, whose names it has
	// without "REASON_". It is PROFILE if the client cannot use the profile, NODE_REFUSED if it has sent nothing
	// because no node has proved its right to the call, and empty if there is no reason.
	Reason string
	// Message is for users, and may change.
	Message string
	// Metadata holds details by name, which depend on the reason.
	Metadata map[string]string
	// MayBeDone says that the change may have been made, or the message handled, or that this may still happen.
	MayBeDone bool
	// Path names the file that has failed a snapshot or a transaction, relative to the directory. Metadata then has the
	// index of a "check" or "step"; the checks of a transaction's reads come first.
	Path string

	// The paths that the operation was about, for the text.
	subject string
	// Where a redirect leads that did not come as metadata.
	redirect *redirect
	// Whether this client has refused the node for its protocol number. The node has changed nothing.
	isOutdated bool
	// Whether this client has refused the node for its proof, and has sent it nothing.
	isWithheld bool
	// The site at which a search for the nearest nodes has ended, because its nodes are unreachable or storage-only.
	skippedSite string
	// The underlying error, if it is not from a process.
	cause error
}

// reasonDomain is the domain in the google.rpc.ErrorInfo of all errors of Blocktree.
const reasonDomain = "blocktree"

// Reasons that the client acts on, or reports itself.
const (
	reasonActorStopped      = "ACTOR_STOPPED"
	reasonAlreadyExists     = "ALREADY_EXISTS"
	reasonBusy              = "BUSY"
	reasonConflict          = "CONFLICT"
	reasonCredentialRefused = "CREDENTIAL_REFUSED"
	reasonCrossGeneration   = "CROSS_GENERATION"
	reasonFenced            = "FENCED"
	reasonFileChanged       = "FILE_CHANGED"
	reasonGenerationFrozen  = "GENERATION_FROZEN"
	reasonInvalidRequest    = "INVALID_REQUEST"
	reasonIsDirectory       = "IS_DIRECTORY"
	reasonLimitReached      = "LIMIT_REACHED"
	reasonLocked            = "LOCKED"
	reasonLoop              = "LOOP"
	reasonMessageRefused    = "MESSAGE_REFUSED"
	reasonNodeRefused       = "NODE_REFUSED"
	reasonNoSuchActor       = "NO_SUCH_ACTOR"
	reasonNoSuchService     = "NO_SUCH_SERVICE"
	reasonNotDirectory      = "NOT_DIRECTORY"
	reasonNotExposed        = "NOT_EXPOSED"
	reasonNotFound          = "NOT_FOUND"
	reasonNotLeader         = "NOT_LEADER"
	reasonNotServing        = "NOT_SERVING"
	reasonParentUnreachable = "PARENT_UNREACHABLE"
	reasonPeerUnreachable   = "PEER_UNREACHABLE"
	reasonPermissionDenied  = "PERMISSION_DENIED"
	reasonProfile           = "PROFILE"
	reasonRedirected        = "REDIRECTED"
	reasonSessionUnknown    = "SESSION_UNKNOWN"
	reasonStaleIncarnation  = "STALE_INCARNATION"
	reasonUploadGone        = "UPLOAD_GONE"
)

// Error returns the path, the message, the reason, and the metadata.
func (e *Error) Error() string {
	reason := e.Reason
	if reason == "" {
		reason = e.Code.String()
	}
	names := make([]string, 0, len(e.Metadata))
	for name := range e.Metadata {
		names = append(names, name)
	}
	sort.Strings(names)
	var text strings.Builder
	if e.subject != "" {
		text.WriteString(e.subject + ": ")
	}
	text.WriteString(e.Message + " (" + reason)
	for _, name := range names {
		text.WriteString(" " + name + "=" + e.Metadata[name])
	}
	return text.String() + ")"
}

// Is reports whether the error means the same as one of the standard library.
func (e *Error) Is(target error) bool {
	switch target {
	case fs.ErrNotExist:
		return e.Reason == reasonNotFound
	case fs.ErrExist:
		return e.Reason == reasonAlreadyExists
	case fs.ErrPermission:
		return e.Code == codes.PermissionDenied || e.Code == codes.Unauthenticated
	case context.DeadlineExceeded:
		return e.Code == codes.DeadlineExceeded
	case context.Canceled:
		return e.Code == codes.Canceled
	}
	return false
}

// Unwrap returns the underlying error, such as that of a source that failed during the retry of an upload.
func (e *Error) Unwrap() error { return e.cause }

// GRPCStatus lets [status.FromError] and [status.Code] read the error.
func (e *Error) GRPCStatus() *status.Status {
	result := status.New(e.Code, e.Message)
	if e.Reason == "" {
		return result
	}
	info := &errdetails.ErrorInfo{Reason: e.Reason, Domain: reasonDomain, Metadata: e.Metadata}
	if detailed, err := result.WithDetails(info); err == nil {
		return detailed
	}
	return result
}

// newError translates an error of gRPC.
func newError(err error) *Error {
	var known *Error
	if errors.As(err, &known) {
		return known
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		err = status.FromContextError(err).Err()
	}
	answer := status.Convert(err)
	result := &Error{Code: answer.Code(), Message: answer.Message()}
	for _, detail := range answer.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Domain == reasonDomain {
			result.Reason, result.Metadata = info.Reason, info.Metadata
		}
	}
	return result
}

func newClosedError() *Error { return &Error{Code: codes.Canceled, Message: "the client is closed"} }

func newInvalidError(message string) *Error {
	return &Error{Code: codes.InvalidArgument, Reason: reasonInvalidRequest, Message: message}
}

func newScopeError(scope string) *Error {
	return &Error{
		Code: codes.InvalidArgument, Reason: "INVALID_PATH", Message: "the directory must be a path such as /site",
		Metadata: map[string]string{"path": scope},
	}
}

var refusalTexts = map[verdict]string{
	verdictUnproven: " has not proved its credential",
	verdictRevoked:  " has a revoked key; use another node",
	verdictRetired:  " was certified by a retired CA; use another node",
	verdictOutdated: " was left out of a recovery of its cluster; use another node",
	verdictKeyless:  " is storage-only; start a node with keys in its directory, or add a gateway",
	verdictForeign:  " is outside the directory of the call",
}

func newRefusedError(node string, cause verdict) *Error {
	return &Error{
		Code: codes.Unavailable, Reason: reasonNodeRefused, Message: node + refusalTexts[cause],
		Metadata: map[string]string{"process": node, "cause": string(cause)}, isWithheld: true,
	}
}

func newForeignError(node string) *Error {
	return &Error{
		Code: codes.FailedPrecondition, Reason: reasonCrossGeneration,
		Message: "a path lies outside the directory of " + node + ": use a node further up",
	}
}

// index returns the position in a list of the request that the metadata names, if it names one.
func (e *Error) index(name string, count int) (int, bool) {
	index, err := strconv.Atoi(e.Metadata[name])
	return index, err == nil && index >= 0 && index < count
}

// setPath names the file below a directory that the error is about, and returns the error.
func (e *Error) setPath(directory string, file string) *Error {
	e.Path, e.subject = file, path.Join(directory, file)
	return e
}

func (e *Error) isKeyless() bool {
	return e.isWithheld && e.Metadata["cause"] == string(verdictKeyless)
}

// lacksService reports whether the node never serves such calls.
func (e *Error) lacksService() bool { return e.isUnknownCall() || e.isKeyless() }

// isTransient reports whether the operation may succeed at another process, or later.
func (e *Error) isTransient() bool {
	return e.Code == codes.Unavailable || e.Reason == reasonBusy || e.Reason == reasonStaleIncarnation ||
		e.Reason == reasonCredentialRefused || e.isUnknownCall()
}

// isUndone reports whether the process says that it did nothing.
func (e *Error) isUndone() bool {
	switch e.Reason {
	case reasonBusy, reasonNotLeader, reasonStaleIncarnation, reasonRedirected, reasonParentUnreachable,
		reasonGenerationFrozen, reasonCredentialRefused:
		return true
	case reasonNotServing:
		return e.isOutdated || e.Metadata["cause"] == "REMOVED"
	}
	return e.isUnknownCall() || e.isWithheld
}

// isRefusal reports whether a process has refused the request itself, so that retries would not help.
func (e *Error) isRefusal() bool {
	return e.Reason != "" && !e.isUndone() && e.Code != codes.Unavailable && e.Code != codes.DeadlineExceeded &&
		e.Code != codes.Canceled
}

// isOutcomeUnknown reports whether a request that was sent may have been performed despite the error.
func (e *Error) isOutcomeUnknown() bool {
	return !e.isUndone() && !e.isRefusal() || e.Code == codes.Internal || e.Reason == reasonActorStopped
}

// isLasting reports whether waiting does not help once all processes of a cluster have said the same.
func (e *Error) isLasting() bool {
	return e.Reason == reasonParentUnreachable || e.Reason == reasonCredentialRefused || e.lacksService()
}

// isUnknownCall reports whether the node lacks the service: it is a gateway, or has no store yet.
func (e *Error) isUnknownCall() bool { return e.Code == codes.Unimplemented && e.Reason == "" }

// retryDelay is how long to wait at least before the operation is repeated.
func (e *Error) retryDelay() time.Duration {
	milliseconds, _ := strconv.ParseUint(e.Metadata["retry_delay_ms"], 10, 16)
	return time.Duration(milliseconds) * time.Millisecond
}
