// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"math/rand"
	"path"
	"strings"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

const (
	// patience is how long an operation without a deadline waits for a process that can perform it.
	patience = 30 * time.Second
	// foreignPatience is how long a foreign call waits for a server, even if its deadline is later.
	foreignPatience = 10 * time.Second
	// pauseMin and pauseMax lie between two rounds in which each process of a cluster was asked. A cluster elects
	// another leader within 0.3 seconds.
	pauseMin = 20 * time.Millisecond
	pauseMax = 500 * time.Millisecond
	// redirectCountMax is how many redirects one operation follows.
	redirectCountMax = 64
	// memberWaitMax is how long learning the members for the profile may delay an operation.
	memberWaitMax = time.Second
	// outdatedMemberWaitMax is how long an outdated node may take to name the other members.
	outdatedMemberWaitMax = 2 * time.Second
)

// An operation is what a search needs to know of a call.
type operation struct {
	// Decides which cluster is asked.
	path string
	// Whether the request has two paths, which both lie at or below path.
	hasTwoPaths bool
	// Whether path only says where to begin, because the call shows the node no private path.
	showsNoPath bool
	// Whether the call is Find, which a node may get for the directories above it.
	isFind bool
	// Whether it ends early at a site that cannot answer, because the caller goes on above.
	skipsSites bool
	// Begins the text of errors; empty if they name the path anyway.
	subject string
	// Whether it changes something, so that only one cluster may perform it.
	isChange bool
	// Whether it may be sent again after it may have been performed.
	isRepeatable bool
	// Whether it gets an operation id.
	takesID bool
	// Whether CancelOperation applies: the filesystem service performs the operation, with an id from this client.
	canCancel bool
	// Chooses the connection to each process.
	class callClass
	// The only process that can perform it, because it has the open file; otherwise nil.
	only *process
	// Whether it is a foreignCall, whose scope is path.
	isForeign bool
	// Whether only its context ends the wait for a process.
	waitsForever bool
}

// timeout is how long the operation waits for a process that can perform it.
func (o operation) timeout() time.Duration {
	if o.isForeign {
		return foreignPatience
	}
	return patience
}

// isOutside reports whether the nodes of a directory must not see the operation's path.
func (o operation) isOutside(directory string) bool {
	return !o.showsNoPath && !(o.isFind && isWithin(directory, o.path)) &&
		privacy{confidential, []string{o.path}}.isForeignTo(directory)
}

// An attempt is one call for an operation, to one process.
type attempt struct {
	ClientConn grpc.ClientConnInterface
	process    *process
	cluster    *cluster
	// The path to ask for: symbolic links may have led elsewhere.
	path string
	id   *blocktreev1.OperationId
	// To be set when the process may have received the whole request.
	isSent bool
	// To be set when the error is not the process's, and ends the operation.
	isFinal bool
	// To be set when a transfer has got further than before. The timeout then begins again.
	hasProgressed bool
}

// A search leads an operation to the process that performs it: through the members of a cluster, and from one cluster
// to another.
type search struct {
	client *Client
	operation
	cluster *cluster
	// The processes that were asked in this round.
	asked         map[*process]bool
	outdated      outdatedNodes
	roundCount    int
	redirectCount int
	id            *blocktreev1.OperationId
	session       *session
	// Whether a failed attempt may have been performed.
	isUncertain bool
	// Whether a session was lost already.
	hasRenewed bool
	// Whether DNS has named a process already.
	hasFoundByDNS bool
	// Whether a process has had no server for a foreign call in this round.
	lacksServer bool
	// Whether a foreign call has had a round without such an answer.
	awaitsProcess bool
	// Whether findOthers has run.
	hasSoughtOthers bool
	// Whether leaveKeyless has asked for members, and whether it has turned to the cluster above.
	hasSoughtKeys, hasTurnedUp bool
	// When an operation without a deadline fails; zero while all is well.
	end  time.Time
	last *Error
}

// perform calls try with one process after the other until that succeeds, or nothing more can be done.
func (c *Client) perform(ctx context.Context, operation operation, try func(*attempt) error) error {
	if err := c.begin(); err != nil {
		return err
	}
	s := &search{client: c, operation: operation, cluster: c.route(operation.path), asked: map[*process]bool{}}
	if operation.only != nil {
		s.cluster = c.clusterOf(operation.only)
	}
	s.turnToScope()
	defer s.releaseID()
	err := s.run(ctx, try)
	// An error with a subject comes from the source of an upload.
	if failure, ok := err.(*Error); ok && failure.subject == "" {
		failure.subject, failure.MayBeDone = operation.subject, s.isUncertain
	} else if err != nil && s.isUncertain {
		return &Error{Code: codes.Unknown, Message: err.Error(), MayBeDone: true, subject: operation.subject, cause: err}
	}
	return err
}

// releaseID ends the use of the operation's id. Another attempt gets a new one.
func (s *search) releaseID() {
	if s.id != nil {
		s.session.finish(s.id)
		s.id = nil
	}
}

func (s *search) run(ctx context.Context, try func(*attempt) error) error {
	for {
		process, err := s.next(ctx)
		if err != nil {
			return err
		}
		start := time.Now()
		attempt, err := s.attempt(ctx, process)
		if err == nil {
			err = try(attempt)
		}
		if err == nil {
			s.cluster.prefer(process)
			s.client.learnMembers(ctx, s.cluster, process.connection(shortCall))
			process.checks.awaitFirst(ctx, path.Dir(process.path))
			return nil
		}
		if attempt.isFinal {
			return err
		}
		if attempt.hasProgressed {
			s.renew()
		} else if s.end.IsZero() || time.Since(start) > s.timeout() {
			s.end, s.awaitsProcess = time.Now().Add(s.timeout()), false
		}
		failure := newError(err)
		if failure.isRefusal() || failure.Reason == reasonRedirected || failure.isKeyless() {
			s.client.learnMembers(ctx, s.cluster, process.connection(shortCall))
		}
		if failure.isRefusal() && failure.Reason != reasonRedirected {
			process.checks.awaitFirst(ctx, path.Dir(process.path))
		}
		err = s.failed(ctx, process, attempt, failure)
		if err != nil && s.canCancel && s.isUncertain && failure.isRefusal() && failure.Reason != reasonSessionUnknown {
			s.canCancel = false
			s.cluster.prefer(process)
			err = s.cancel(ctx, failure)
		}
		if err != nil {
			return err
		}
	}
}

func (s *search) beginRound() { s.asked, s.outdated = map[*process]bool{}, outdatedNodes{} }

// renew forgets the failures of earlier outages.
func (s *search) renew() {
	s.beginRound()
	s.end, s.roundCount = time.Now().Add(s.timeout()), 0
	s.hasRenewed, s.hasFoundByDNS = false, false
}

// cancel prevents an attempt without an answer from succeeding after its retry was refused. It returns the error to
// report, or nil if the operation was applied meanwhile: then another retry gets its answer.
func (s *search) cancel(ctx context.Context, refusal *Error) error {
	// Only this cluster knows the session, so the cancellation is uncertain from the start and never leaves it.
	cancellation := &search{
		client: s.client, operation: operation{path: s.path, showsNoPath: true, isChange: true, isRepeatable: true},
		cluster: s.cluster, asked: map[*process]bool{}, isUncertain: true,
	}
	var answer *blocktreev1.CancelOperationResponse
	err := cancellation.run(ctx, func(a *attempt) (err error) {
		files := blocktreev1.NewFilesystemServiceClient(a.ClientConn)
		answer, err = files.CancelOperation(ctx, &blocktreev1.CancelOperationRequest{Cancelled: s.id})
		return err
	})
	if err != nil {
		// A caller that has lost its session or its credential cannot cancel.
		failure := newError(err)
		if !failure.isRefusal() && failure.Reason != reasonCredentialRefused {
			return failure
		}
	}
	if answer.GetWasApplied() {
		return nil
	}
	s.isUncertain = err != nil
	return refusal
}

// next returns the process to ask now. When each was asked, it waits, and begins anew.
func (s *search) next(ctx context.Context) (*process, error) {
	if s.only != nil {
		if !s.asked[s.only] {
			return s.only, nil
		}
	} else if waiting := s.cluster.unasked(s.asked); len(waiting) > 0 {
		if process := s.dial(ctx, waiting); process != nil {
			return process, nil
		}
	}
	if s.last = s.outdated.explain(s.last); s.outdated.areAll() {
		if s.findOthers(ctx) {
			return s.next(ctx)
		}
		return nil, s.last
	}
	if s.last == nil {
		s.last = &Error{
			Code: codes.Unavailable, Reason: reasonPeerUnreachable, Message: "no node of " + s.cluster.directory + " is known",
		}
	}
	if s.last.isKeyless() && s.leaveKeyless(ctx) {
		return s.next(ctx)
	}
	if s.skipsSite() {
		skipped := *s.last
		skipped.skippedSite = s.cluster.directory
		return nil, &skipped
	}
	if s.last.isLasting() {
		return nil, s.last
	}
	if (s.last.Reason == reasonPeerUnreachable || s.last.isWithheld) && s.findByDNS(ctx) {
		return s.next(ctx)
	}
	pause := pauseMax
	if s.roundCount < 5 {
		pause = pauseMin << s.roundCount
	}
	pause = pause/2 + time.Duration(rand.Int63n(int64(pause/2)))
	if delay := s.last.retryDelay(); delay > pause {
		pause = delay
	}
	if s.isForeign && !s.lacksServer && !s.awaitsProcess {
		// A process or its relay may be restarting. These take no new calls while they wait for running ones.
		s.awaitsProcess, s.end = true, s.end.Add(patience-foreignPatience)
	}
	s.lacksServer = false
	_, isLimited := ctx.Deadline()
	if mayWait := s.waitsForever || isLimited && !s.isForeign; !mayWait && time.Now().Add(pause).After(s.end) {
		return nil, s.last
	}
	select {
	case <-time.After(pause):
	case <-ctx.Done():
		return nil, s.ended(ctx)
	}
	s.roundCount++
	s.redirectCount = 0
	s.beginRound()
	wasAtScope := s.cluster.isScope
	isWithdrawn := s.roundCount%roundsPerRouteCheck == 0 && s.checkRoute(ctx)
	if !s.isUncertain && (!s.cluster.isHome || isWithdrawn) && s.only == nil {
		// The cluster may have moved, or be gone: those above know.
		s.cluster.remember(0)
		s.turn(s.client.route(s.path))
	}
	if !wasAtScope {
		// The scope may serve while the clusters above it are down.
		s.turnToScope()
	}
	return s.next(ctx)
}

// skipsSite reports whether the operation gives up a site on its way, whose nodes are storage-only, or stay unreachable
// after a route check.
func (s *search) skipsSite() bool {
	site := s.cluster.directory
	if !s.skipsSites || !isWithin(s.path, site) || !isBelow(site, s.client.route(path.Dir(site)).directory) {
		return false
	}
	isUnreachable := s.last.Reason == reasonPeerUnreachable || s.last.isWithheld
	return s.last.isKeyless() || isUnreachable && s.roundCount >= roundsPerRouteCheck
}

// findOthers looks for further nodes when all known ones are outdated, and reports whether it has found any.
func (s *search) findOthers(ctx context.Context) bool {
	if s.hasSoughtOthers || s.only != nil {
		return false
	}
	s.hasSoughtOthers = true
	count := len(s.cluster.all())
	// The profile may name only one member.
	if len(s.client.Processes) == 0 && !s.cluster.isScope {
		limited, cancel := context.WithTimeout(ctx, outdatedMemberWaitMax)
		defer cancel()
		s.client.askForMembers(limited, s.cluster, s.outdated.node.connection(shortCall), unchecked{})
	}
	if len(s.cluster.all()) > count || s.cluster.directory == "/" && s.findByDNS(ctx) {
		return true
	}
	// The nodes of a removed site are never upgraded.
	if s.isUncertain || !s.checkRoute(ctx) {
		return false
	}
	s.cluster.remember(0)
	s.turn(s.client.route(s.path))
	return true
}

// leaveKeyless looks for further nodes when all known ones are storage-only, and reports whether it has found any.
func (s *search) leaveKeyless(ctx context.Context) bool {
	if s.only != nil {
		return false
	}
	limited, cancel := context.WithTimeout(ctx, outdatedMemberWaitMax)
	defer cancel()
	if known := s.cluster.all(); !s.hasSoughtKeys && len(s.client.Processes) == 0 && !s.cluster.isScope {
		s.hasSoughtKeys = true
		s.client.askForMembers(limited, s.cluster, bringForward(limited, known).connection(shortCall))
		if len(s.cluster.all()) > len(known) {
			return true
		}
	}
	if s.hasTurnedUp || s.isUncertain {
		return false
	}
	// The cluster above serves a storage-only site, or names its gateways.
	above := s.clusterAbove(ctx)
	if above == nil {
		return s.findByDNS(ctx)
	}
	s.hasTurnedUp = true
	s.cluster.remember(0)
	s.turn(above)
	return true
}

// turnToScope leads a foreign call to the processes of its scope, if a redirect has named them.
func (s *search) turnToScope() {
	if !s.isForeign {
		return
	}
	if scope := s.client.scope(s.path); scope != nil {
		s.turn(scope)
	}
}

// dial returns the process whose dial ends first; nil if the round must end without the waiting processes.
func (s *search) dial(ctx context.Context, waiting []*process) *process {
	wait, hasAsked := dialTimeout, len(s.asked) > 0 && s.last != nil
	if hasAsked && s.last.isLasting() && !s.outdated.areAll() {
		wait = patience
	} else if hasAsked && !s.outdated.areAll() {
		// A process that was asked may recover, so a silent one must not delay the next round.
		wait = headStart
	}
	if index := firstDialled(ctx, waiting, wait); index >= 0 {
		return waiting[index]
	}
	if s.end.IsZero() {
		s.end = time.Now().Add(s.timeout())
	}
	if !hasAsked {
		s.last = unreachable(waiting[0].unreachable("connecting has timed out"))
	}
	return nil
}

// findByDNS turns to a process of the root directory that DNS names, and reports whether there is one.
func (s *search) findByDNS(ctx context.Context) bool {
	s.client.mutex.Lock()
	finder := s.client.finder
	s.client.mutex.Unlock()
	mayTurn := s.cluster.directory == "/" || s.cluster.isHome && !s.isUncertain
	if finder == nil || s.only != nil || s.hasFoundByDNS || !mayTurn {
		return false
	}
	found := finder.find(ctx)
	if s.hasFoundByDNS = len(found) > 0; s.hasFoundByDNS {
		s.turn(s.client.learn("/", found, redirectLifetimeMax))
	}
	return s.hasFoundByDNS
}

// ended says why an operation was not performed in time.
func (s *search) ended(ctx context.Context) *Error {
	err := newError(ctx.Err())
	if last := s.outdated.explain(s.last); last != nil {
		err.Message += ": " + last.Message
	}
	return err
}

func (s *search) turn(cluster *cluster) {
	if cluster != s.cluster {
		s.releaseID()
		s.cluster = cluster
		s.beginRound()
	}
}

// attempt connects to a process, and gives the operation an id if it needs one.
func (s *search) attempt(ctx context.Context, process *process) (*attempt, error) {
	attempt := &attempt{ClientConn: process.connection(s.class), process: process, cluster: s.cluster, path: s.path}
	var err error
	if s.isOutside(path.Dir(process.path)) {
		if s.only != nil {
			return attempt, newForeignError(process.path)
		}
		return attempt, askForWayUp(ctx, process, s.path)
	}
	if s.takesID && s.id == nil {
		s.id, s.session, err = s.cluster.numbering.next(ctx, func() ([]byte, error) {
			files := blocktreev1.NewFilesystemServiceClient(process.connection(shortCall))
			answer, err := files.OpenSession(ctx, &blocktreev1.FilesystemServiceOpenSessionRequest{})
			return answer.GetSession(), err
		})
	}
	attempt.id = s.id
	return attempt, err
}

// failed decides what a failure means. It returns the error if that ends the operation.
func (s *search) failed(ctx context.Context, process *process, attempt *attempt, err *Error) error {
	if s.isChange && attempt.isSent && err.isOutcomeUnknown() {
		s.isUncertain = true
	}
	if ctx.Err() != nil {
		return s.ended(ctx)
	}
	s.outdated.note(process, err)
	if !attempt.isSent && err.Code == codes.Unavailable && err.Reason == "" {
		// gRPC only says that there is no connection.
		if _, expired := process.profile.credential(); expired != nil {
			return expired
		}
		if refusal := process.refusalNow(); refusal != nil {
			err = refusal
		} else {
			err.Reason, err.Message = reasonPeerUnreachable, process.unreachable(err.Message)
		}
	}
	s.note(err)
	s.lacksServer = s.lacksServer || err.Reason == reasonNotExposed || err.Reason == reasonLimitReached
	switch {
	case err.Reason == reasonRedirected && s.only == nil:
		return s.redirected(process, err)
	case err.Reason == reasonSessionUnknown && !s.isUncertain && !s.hasRenewed && s.id != nil:
		s.session.isLost.Store(true)
		s.releaseID()
		s.hasRenewed = true
		return nil
	case s.isForeign && err.Reason == reasonLimitReached:
		// Another process may have room, or this one when other calls have ended.
	case !err.isTransient():
		return err
	}
	if attempt.isSent && !err.isUndone() && !s.isRepeatable {
		return err
	}
	s.asked[process] = true
	if leader := err.Metadata["leader"]; err.Reason == reasonNotLeader && isClean(leader) {
		described := Process{Path: leader}
		if addresses := err.Metadata["addresses"]; addresses != "" {
			described.Addresses = strings.Split(addresses, ",")
		}
		s.cluster.prefer(s.client.member(s.cluster, described))
	}
	return nil
}

// note keeps the error that decides whether another round follows. A storage-only node gets no filesystem call, so
// it must not end the wait for nodes that are restarting or electing a leader.
func (s *search) note(err *Error) {
	isOutage := len(s.asked) > 0 && s.last != nil && s.last.Code == codes.Unavailable && s.last.Metadata["leader"] == ""
	if !err.lacksService() || !isOutage {
		s.last = err
	}
}

// redirected goes to the cluster that an answer names.
func (s *search) redirected(process *process, err *Error) error {
	to, malformed := newRedirect(err)
	if malformed != nil {
		return malformed
	}
	s.redirectCount++
	from := s.cluster.directory
	switch {
	case s.isUncertain:
		return &Error{
			Code: codes.Unavailable, Reason: reasonSessionUnknown,
			Message: s.operation.path + " was handed to another cluster meanwhile, and the result is unknown: check it",
		}
	case s.redirectCount > redirectCountMax, to.directory == from:
		return err
	case to.path != "" && s.isChange && !isWithin(to.path, from):
		// Otherwise a cluster could have the caller change whatever it likes.
		err.Message = "a symbolic link leads out of " + from + ", to " + to.path + ": name that path itself"
		return err
	}
	if to.path != "" {
		s.path = to.path
	}
	// Upwards, or towards the path.
	if !isWithin(from, to.directory) && !isWithin(s.path, to.directory) {
		if s.hasTwoPaths {
			return &Error{
				Code: codes.FailedPrecondition, Reason: reasonCrossGeneration,
				Message: "the two paths belong to different clusters: copy instead",
			}
		}
		return err
	}
	s.last = nil
	if !s.showsNoPath && isBelow(to.directory, from) {
		// Only an accepted node can have got this call.
		process.trust.noteRedirect(to.directory)
	}
	if s.isForeign && to.directory == s.path {
		s.turn(s.client.learnScope(to.directory, to.processes))
	} else {
		s.turn(s.client.learn(to.directory, to.processes, to.lifetime))
	}
	return nil
}

// member returns a process of a cluster, which another member has named.
func (c *Client) member(cluster *cluster, described Process) *process {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	process := c.process(described)
	cluster.add(process)
	return process
}

// learnMembers asks a cluster now and then who its members are. The profile may name one only, and others may have
// joined since: when that one is gone, no other process could be found.
func (c *Client) learnMembers(ctx context.Context, cluster *cluster, connection grpc.ClientConnInterface) {
	if len(c.Processes) > 0 || !cluster.mustLearn() {
		return
	}
	c.mutex.Lock()
	background, memory, trust := c.background, c.memory, c.trust
	c.mutex.Unlock()
	mustWait, done := memory.isCheckDue(cluster.directory), make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(background, dialTimeout)
		defer cancel()
		if members := c.askForMembers(ctx, cluster, connection); !errors.Is(ctx.Err(), context.Canceled) {
			memory.noteMembers(cluster.directory, members, trust.isGone)
		}
	}()
	// The program may end right after its operation.
	if mustWait {
		select {
		case <-done:
		case <-ctx.Done():
		case <-time.After(memberWaitMax):
		}
	}
}

// askForMembers adds the members that a node names to its cluster, and returns them.
func (c *Client) askForMembers(
	ctx context.Context, cluster *cluster, connection grpc.ClientConnInterface, options ...grpc.CallOption,
) (members []Process) {
	request := &blocktreev1.ClusterServiceGetStatusRequest{}
	// The caller's metadata could pass the call on to an exposed server.
	ctx = metadata.NewOutgoingContext(ctx, nil)
	// Ignore errors: an operation that needs another process will say what is wrong.
	answer, _ := blocktreev1.NewClusterServiceClient(connection).GetStatus(ctx, request, options...)
	for _, member := range answer.GetMembers() {
		if isClean(member.Process) {
			described := Process{Path: member.Process, Addresses: member.Addresses}
			members = append(members, described)
			c.member(cluster, described)
		}
	}
	return members
}
