// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
)

func TestRacingAddresses(t *testing.T) {
	var restartingCount, refusedCount atomic.Int32
	isOvertaken := make(chan struct{})
	dial := func(ctx context.Context, address string) dialResult {
		result := dialResult{address: address, err: io.EOF}
		switch address {
		case "slow":
			<-isOvertaken
			result.err = ctx.Err()
		case "overtaking":
			close(isOvertaken)
			fallthrough
		case "silent":
			<-ctx.Done()
		case "restarting":
			if restartingCount.Add(1) > 1 {
				result.err = nil
			}
		default:
			refusedCount.Add(1)
		}
		return result
	}
	race := func(addresses ...string) dialResult {
		return raceAddresses(limited(t), func() []string { return addresses }, dial)
	}
	must(t, race("slow", "overtaking").err)
	must(t, race("silent", "restarting").err)
	if race("a", "b").err != io.EOF || refusedCount.Load() != 2 || race().err == nil {
		t.Errorf("two refusing addresses were dialled %d times", refusedCount.Load())
	}
}
