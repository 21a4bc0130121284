package embedded

import (
	"net"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// An event loop leaves a slow command to a goroutine.
func TestKeyRunsOnEventLoops(t *testing.T) {
	for _, durability := range []Durability{DurabilityNone, DurabilityStrict} {
		s := startReady(t, Config{
			Dir: testnet.TempDir(t), Durability: durability, Addrs: []string{"127.0.0.1:0"}, Standalone: &Standalone{EventLoops: 2},
		})
		checkPipelinedLimiters(t, string(durability), "t", func() net.Conn { return dialLoop(t, s).Conn })
	}
}
