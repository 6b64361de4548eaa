// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
)

const (
	// headStart is the time between the starts of two dials. The earlier dial continues.
	headStart = 250 * time.Millisecond
	// redialPause is how long a failed address rests while another one is still being dialled.
	redialPause = time.Second
)

// A dialResult is a connection to one address, or an error.
type dialResult struct {
	address        string
	plain, secured net.Conn
	info           credentials.AuthInfo
	err            error
}

// raceAddresses returns the first successful dial, or the last failure when each address has failed. The addresses may
// change meanwhile. dial must return when its context ends.
func raceAddresses(
	ctx context.Context, addresses func() []string, dial func(context.Context, string) dialResult,
) dialResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, ended := make(chan dialResult), make(chan struct{})
	defer close(ended)
	isRunning, failedAt := map[string]bool{}, map[string]time.Time{}
	last := dialResult{err: errors.New("no address is known")}
	for {
		next, haveAllFailed := "", true
		for _, address := range addresses() {
			haveAllFailed = haveAllFailed && (address == "" || !failedAt[address].IsZero())
			isDue := address != "" && !isRunning[address] && time.Since(failedAt[address]) > redialPause
			if isDue && (next == "" || failedAt[address].Before(failedAt[next])) {
				next = address
			}
		}
		if haveAllFailed {
			return last
		}
		if next != "" {
			isRunning[next] = true
			go func() {
				result := dial(ctx, next)
				select {
				case results <- result:
				case <-ended:
					if result.err == nil {
						result.plain.Close()
					}
				}
			}()
		}
		select {
		case last = <-results:
			if last.err == nil {
				return last
			}
			isRunning[last.address], failedAt[last.address] = false, time.Now()
		case <-time.After(headStart):
		}
	}
}

// firstDialled dials processes in order, and returns the index of the first whose dial succeeds or fails; -1 if the
// context ends or none does within wait after the last start. The other dials continue, for later calls.
func firstDialled(ctx context.Context, processes []*process, wait time.Duration) int {
	if processes[0].pool.isConnected() {
		return 0
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan int, len(processes))
	for i := range processes {
		go func(i int, pool *connectionPool) {
			if pool.awaitDial(ctx) {
				ended <- i
			}
		}(i, processes[i].pool)
		pause := headStart
		if i == len(processes)-1 {
			pause = wait
		}
		select {
		case index := <-ended:
			return index
		case <-ctx.Done():
			return -1
		case <-time.After(pause):
		}
	}
	return -1
}

// bringForward moves the process whose dial ends first to the front of the list, and returns it.
func bringForward(ctx context.Context, processes []*process) *process {
	if index := firstDialled(ctx, processes, patience); index > 0 {
		processes[0], processes[index] = processes[index], processes[0]
	}
	return processes[0]
}
