//go:build unix

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// borrowerRole is what a borrower does.
type borrowerRole struct {
	Addrs  []string
	Mode   client.Mode
	Borrow bool
	Both   bool // it takes from tenantBucket too, with LimitAll
	Seed   uint64
}

// demand is the load of one goroutine of a borrower.
type demand struct {
	every time.Duration // on average
	most  int64         // the largest cost
}

// A borrower has 8 goroutines, so it asks for 240 tokens a second when calm, and for 16,000 in a surge.
const borrowerGoroutines = 8

var (
	calm  = demand{100 * time.Millisecond, 5}
	surge = demand{10 * time.Millisecond, 39}
)

// use is a request that was decided at some instant from before to after, unix ns.
type use struct{ before, after, cost int64 }

// decided is a use and its result.
type decided struct {
	use
	allowed, local bool
}

func (role borrowerRole) options() client.Options {
	return client.Options{Addrs: role.Addrs, Mode: role.Mode, Borrow: role.Borrow, Timeout: 2 * time.Second, Pause: 50 * time.Millisecond}
}

// run sends requests at the current demand until ctx ends, and reports each decision or unexpected error.
func (role borrowerRole) run(ctx context.Context, limits *client.Client, current *atomic.Pointer[demand], report func(decided, error)) {
	var all sync.WaitGroup
	for i := range borrowerGoroutines {
		all.Go(func() { role.send(ctx, limits, current, rand.New(rand.NewPCG(role.Seed, uint64(i))), report) })
	}
	all.Wait()
}

// send makes up for the last half second after a delay, as a server with a backlog does. So a process that wakes has
// requests for its stale tokens before it can hear that they are gone.
func (role borrowerRole) send(ctx context.Context, limits *client.Client, current *atomic.Pointer[demand], r *rand.Rand, report func(decided, error)) {
	for due := time.Now(); ctx.Err() == nil; {
		d := current.Load()
		due = due.Add(max(time.Since(due)-500*time.Millisecond, 0) + between(r, 0, 2*d.every))
		during(time.Until(due))
		u := use{cost: 1 + r.Int64N(d.most), before: time.Now().UnixNano()}
		got, err := role.ask(limits, client.Cost(u.cost))
		u.after = time.Now().UnixNano()
		if errors.Is(err, client.ErrUnavailable) || got.Reason == "closed" {
			continue
		}
		report(decided{u, got.Allowed, got.Local}, err)
	}
}

func (role borrowerRole) ask(limits *client.Client, cost client.Option) (client.Result, error) {
	if !role.Both {
		return limits.Limit(context.Background(), apiBucket.policy, apiBucket.key, cost)
	}
	all, _, err := limits.LimitAll(context.Background(),
		client.For(apiBucket.policy, apiBucket.key, cost), client.For(tenantBucket.policy, tenantBucket.key, cost))
	return all, err
}

// borrower is a client of the fleet, through all its restarts.
type borrower struct {
	role  borrowerRole
	start func()

	// These are for the current run. kill returns when all its decisions are recorded.
	set     func(demand)
	kill    func()
	process *harness.Process // nil in a simulation

	mu             sync.Mutex
	uses           []use        // that were allowed; read them after kill
	local, refused atomic.Int64 // requests: allowed from a loan, and refused by anybody
}

func (b *borrower) record(d decided) {
	if !d.allowed {
		b.refused.Add(1)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uses = append(b.uses, d.use)
	if d.local {
		b.local.Add(1)
	}
}

// runSimulated runs a borrower on a new machine. To kill it is to cut that off first, so that it returns no loan.
func runSimulated(bed *testbed, b *borrower) {
	machine, options := fmt.Sprint("borrower-", b.role.Seed), b.role.options()
	options.Dial = bed.Dialer(machine)
	limits, err := client.New(options)
	if err != nil {
		bed.T.Fatal(err)
	}
	var current atomic.Pointer[demand]
	current.Store(&calm)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		b.role.run(ctx, limits, &current, func(d decided, err error) {
			if err != nil {
				bed.T.Errorf("%s: %v", machine, err)
			}
			b.record(d)
		})
	})
	b.set = func(d demand) { current.Store(&d) }
	b.kill = sync.OnceFunc(func() {
		for _, n := range bed.Nodes {
			bed.SetFault(machine, n.Name, testnet.Fault{Refuse: true})
		}
		cancel()
		running.Wait()
		_ = limits.Close()
	})
	bed.T.Cleanup(b.kill)
}
