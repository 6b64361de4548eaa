// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"testing"
)

func TestLongCallsOverflow(t *testing.T) {
	pool := newConnectionPool(func() (*nodeConnection, error) { return &nodeConnection{}, nil }, true)
	ctx, cancel := context.WithCancel(limited(t))
	counts := map[*nodeConnection]int{}
	for i := 0; i < cap(pool.longCalls); i++ {
		_, release, err := pool.acquire(ctx, longCall)
		must(t, err)
		release()
		connection, _, _ := pool.acquire(ctx, longCall)
		if counts[connection]++; counts[connection] > anonymousCallCountMax {
			t.Fatal("a connection has too many calls")
		}
	}
	for class, expected := range map[callClass]int{shortCall: anonymousCallCountMax / 2, leaseCall: 0} {
		if connection, _, err := pool.acquire(ctx, class); err != nil || counts[connection] != expected {
			t.Errorf("class %d shares its connection with %d long calls: %v", class, counts[connection], err)
		}
	}
	cancel()
	if _, _, err := pool.acquire(ctx, longCall); err != context.Canceled {
		t.Errorf("a full pool gives %v", err)
	}
}
