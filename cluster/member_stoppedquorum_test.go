package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyCertainFailuresMakeANodeCountAsStopped(t *testing.T) {
	const never = time.Hour
	for _, tc := range []struct {
		err   error
		after time.Duration
	}{
		{syscall.ECONNREFUSED, refusedFor},
		{&net.DNSError{IsNotFound: true}, unresolvedFor},
		{&net.DNSError{IsTimeout: true}, never},
		{context.DeadlineExceeded, never},
		{io.EOF, never},
		{syscall.ECONNRESET, never},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a stoppedPeerTracker
			err, begun := fmt.Errorf("connect: %w", tc.err), time.Now()
			for ; time.Since(begun) < never; time.Sleep(time.Second) {
				a.recordProbes(nil, map[string]error{"a": err, "b": err}, []string{"a", "b", "c"}, 2)
				if a.isQuorumStopped() {
					break
				}
			}
			if took := time.Since(begun); took != tc.after {
				t.Errorf("%v: after %v, want %v", tc.err, took, tc.after)
			}
		})
	}
}
