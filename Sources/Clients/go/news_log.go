// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"path"
	"time"
)

const (
	// newsLifetime is how long an answer counts.
	newsLifetime = time.Hour
	// newsWaitMax is how long the first private call to a cluster waits for answers.
	newsWaitMax  = 2 * time.Second
	timeCountMax = 1024
)

// pathTimes holds milliseconds since 1970, by path.
type pathTimes map[string]int64

// isFresh is false for a time in the future.
func (p pathTimes) isFresh(path string, now time.Time, lifetime time.Duration) bool {
	noted, isNoted := p[path]
	return isNoted && noted <= now.UnixMilli() && noted > now.Add(-lifetime).UnixMilli()
}

func (p pathTimes) set(path string, milliseconds int64) {
	if _, isNoted := p[path]; !isNoted && len(p) >= timeCountMax {
		oldest := ""
		for other, noted := range p {
			if oldest == "" || noted < p[oldest] {
				oldest = other
			}
		}
		delete(p, oldest)
	}
	p[path] = milliseconds
}

// merge takes the later of each two times, and drops stale ones.
func (p pathTimes) merge(other pathTimes, now time.Time) {
	for path := range p {
		if !p.isFresh(path, now, newsLifetime) {
			delete(p, path)
		}
	}
	for path, noted := range other {
		if other.isFresh(path, now, newsLifetime) && noted > p[path] {
			p.set(path, noted)
		}
	}
}

// A newsLog says when the nodes of each cluster last brought news, so that a client never relies on one of them.
type newsLog struct {
	// The last proof of each node that is not void.
	answers pathTimes
	// By directory: the last redirect from an accepted node above, and the start of the last check.
	redirects, checks pathTimes
}

func newNewsLog() newsLog { return newsLog{pathTimes{}, pathTimes{}, pathTimes{}} }

func (l newsLog) merge(other newsLog, now time.Time) {
	l.answers.merge(other.answers, now)
	l.redirects.merge(other.redirects, now)
	l.checks.merge(other.checks, now)
}

// wait returns how much longer the first private call to a node waits for answers. pending are the known nodes of its
// directory, without those that the running check could not ask, or has refused.
func (l newsLog) wait(node string, pending []string, waited time.Duration, now time.Time) time.Duration {
	directory, count := path.Dir(node), 0
	if l.redirects.isFresh(directory, now, newsLifetime) {
		count++
	}
	for other := range l.answers {
		if l.answers.isFresh(other, now, newsLifetime) && path.Dir(other) == directory {
			count++
		}
	}
	hasOthers, lacksAnswers := false, false
	for _, other := range pending {
		hasOthers = hasOthers || other != node
		lacksAnswers = lacksAnswers || !l.answers.isFresh(other, now, newsLifetime)
	}
	if count >= 2 || !hasOthers || !lacksAnswers || waited >= newsWaitMax {
		return 0
	}
	return newsWaitMax - waited
}
