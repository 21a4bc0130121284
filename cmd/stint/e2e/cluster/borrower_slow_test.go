//go:build unix && slow

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
)

// borrowerEnv has a borrowerRole in JSON, and makes the test binary a borrower process.
const borrowerEnv = "STINT_TEST_BORROWER"

func init() {
	if role := os.Getenv(borrowerEnv); role != "" {
		runBorrower(role)
	}
}

// borrowerRole is what a borrower process does.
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

// runBorrower sends requests until stdin ends, where each line is a new demand. Each decision is one write to stdout,
// so a kill loses only those under way, and a use that is missing cannot cause a false alarm.
func runBorrower(text string) {
	var role borrowerRole
	exitOn(json.Unmarshal([]byte(text), &role))
	limits, err := client.New(client.Options{
		Addrs: role.Addrs, Mode: role.Mode, Borrow: role.Borrow, Timeout: 2 * time.Second, Pause: 50 * time.Millisecond,
	})
	exitOn(err)
	var current atomic.Pointer[demand]
	current.Store(&calm)
	for i := range borrowerGoroutines {
		go role.send(limits, &current, rand.New(rand.NewPCG(role.Seed, uint64(i))))
	}
	for in := bufio.NewReader(os.Stdin); ; {
		var d demand
		if _, err := fmt.Fscanln(in, &d.every, &d.most); err != nil {
			os.Exit(0)
		}
		current.Store(&d)
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// send makes up for the last half second after a delay, as a server with a backlog does. So a process that wakes has
// requests for its stale tokens before it can hear that they are gone.
func (role *borrowerRole) send(limits *client.Client, current *atomic.Pointer[demand], r *rand.Rand) {
	for due := time.Now(); ; {
		d := current.Load()
		due = due.Add(max(time.Since(due)-500*time.Millisecond, 0) + between(r, 0, 2*d.every))
		during(time.Until(due))
		u := use{cost: 1 + r.Int64N(d.most), before: time.Now().UnixNano()}
		got, err := role.ask(limits, client.Cost(u.cost))
		u.after = time.Now().UnixNano()
		if errors.Is(err, client.ErrUnavailable) || got.Reason == "closed" {
			continue
		}
		exitOn(err)
		_, err = fmt.Println(u.before, u.after, u.cost, got.Allowed, got.Local)
		exitOn(err)
	}
}

func (role *borrowerRole) ask(limits *client.Client, cost client.Option) (client.Result, error) {
	if !role.Both {
		return limits.Limit(context.Background(), apiBucket.policy, apiBucket.key, cost)
	}
	all, _, err := limits.LimitAll(context.Background(),
		client.For(apiBucket.policy, apiBucket.key, cost), client.For(tenantBucket.policy, tenantBucket.key, cost))
	return all, err
}

// borrower is a borrower process and those that follow it after a kill.
type borrower struct {
	t    *testing.T
	role borrowerRole

	cmd     *exec.Cmd
	stdin   io.Writer
	reading sync.WaitGroup
	killed  atomic.Bool

	uses           []use        // that were allowed; read them after kill
	local, refused atomic.Int64 // requests: allowed from a loan, and refused by anybody
}

func (b *borrower) start(seed uint64) {
	b.t.Helper()
	b.role.Seed = seed
	role, err1 := json.Marshal(b.role)
	self, err2 := os.Executable()
	b.cmd = exec.Command(self)
	b.cmd.Env, b.cmd.Stderr = append(cleanEnv(), borrowerEnv+"="+string(role)), b.t.Output()
	stdin, err3 := b.cmd.StdinPipe()
	stdout, err4 := b.cmd.StdoutPipe()
	if err := errors.Join(err1, err2, err3, err4, b.cmd.Start()); err != nil {
		b.t.Fatal(err)
	}
	b.stdin = stdin
	b.killed.Store(false)
	b.reading.Go(func() {
		err := errors.Join(b.record(bufio.NewReader(stdout)), b.cmd.Wait())
		if !b.killed.Load() {
			b.t.Errorf("a borrower has ended by itself: %v", err)
		}
	})
}

func (b *borrower) record(stdout io.Reader) error {
	for {
		var u use
		var allowed, local bool
		if _, err := fmt.Fscanln(stdout, &u.before, &u.after, &u.cost, &allowed, &local); err != nil {
			return err
		}
		if !allowed {
			b.refused.Add(1)
			continue
		}
		if b.uses = append(b.uses, u); local {
			b.local.Add(1)
		}
	}
}

func (b *borrower) set(d demand) {
	b.t.Helper()
	if _, err := fmt.Fprintln(b.stdin, int64(d.every), d.most); err != nil {
		b.t.Fatal(err)
	}
}

func (b *borrower) signal(s syscall.Signal) {
	b.t.Helper()
	if err := b.cmd.Process.Signal(s); err != nil {
		b.t.Fatal(err)
	}
}

// kill returns when all that the process has written is recorded.
func (b *borrower) kill() {
	b.killed.Store(true)
	_ = b.cmd.Process.Kill()
	b.reading.Wait()
}
