//go:build unix

package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestLeases(t *testing.T) {
	everyPlace(t, func(t *testing.T, _ *Server, p *contract.Place) { runAll(t, p, contract.Leases) })
}

// holderOf, in the environment, is the address of a server: this program then is no test
// but a client that takes a lease there and keeps the connection until it is killed.
const holderOf = "STINT_TEST_HOLDER_OF"

func init() {
	addr := os.Getenv(holderOf)
	if addr == "" {
		return
	}
	c := dial(new(testing.T), "tcp", addr)
	fmt.Println(contract.Text(c.Do("ACQUIRE", "job", "1", "30s", "ID", "holder")))
	_, _ = c.r.Peek(1)
	os.Exit(1)
}

// TestAKilledHolderFreesItsPlaceWhenItsLeaseEnds fails when the place is free before, or
// stays taken.
func TestAKilledHolderFreesItsPlaceWhenItsLeaseEnds(t *testing.T) {
	t.Parallel()
	s, p := place(t, "--durability", "none")
	p.Next()
	holder := harness.Launch(t, harness.Command{Program: os.Args[0], Env: []string{holderOf + "=" + s.Addr}})
	expect(t, holder.AwaitLog("\n"), "[1 1 0 0 30000 holder]\n")
	holder.Kill()
	// Its connection is gone too, and the server has seen that.
	testnet.Eventually(t, "one client is left", func() bool {
		return infoField(p.Do("INFO", "clients"), "connected_clients") == "1"
	})
	p.Steps(t,
		contract.Step{Line: "ACQUIRE job 1 30s ID next", Want: "[0 1 0 30000 30000 nil]"},
		contract.Step{After: 30*time.Second - 1, Line: "ACQUIRE job 1 30s ID next", Want: "[0 1 0 1 1 nil]"},
		contract.Step{After: 1, Line: "ACQUIRE job 1 30s ID next", Want: "[1 1 0 0 30000 next]"},
	)
}
