//go:build compat && unix

package compat

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const (
	loadKeys    = 300
	loadWorkers = 3
	loadLimit   = 1_000_000
	loadLoan    = 10
)

// Whether requests may fail in a phase. They do when their node or its leader stops.
const (
	mayFail    = true
	mustAnswer = false
)

// A probe is a request of the load. Only one worker sends it, so its reply is known.
type probe struct {
	command string
	refused string // the reason for which it must be refused; empty: it takes a unit
	borrows bool   // command is a BORROW of loadLoan tokens, which reports one more as used each time

	used   int64 // by the last reply
	unsure int64 // requests since then that have failed, and may have counted
}

// request returns the command to send next. A report is repeated until it has had a reply.
func (p *probe) request() string {
	if p.borrows {
		return fmt.Sprint(p.command, " USED ", p.used)
	}
	return p.command
}

// checkLoan wants the exact totals even after a failure, because a repeated report changes nothing.
func (p *probe) checkLoan(reply any) error {
	total := p.used + loadLoan
	if r := withStrings(reply).([]any); r[0] != total || r[2] != loadLimit-total || r[5] != "ok" {
		return fmt.Errorf("%s replies %v, want %d granted and the rest free", p.request(), r, total)
	}
	p.used++
	return nil
}

// check compares a reply with the ones before it.
func (p *probe) check(reply any) error {
	if p.borrows {
		return p.checkLoan(reply)
	}
	used, _ := reply.(int64)
	if decision, ok := withStrings(reply).([]any); ok {
		if p.refused != "" {
			if decision[0] != int64(0) || decision[5] != p.refused {
				return fmt.Errorf("%s replies %v, want %s", p.command, decision, p.refused)
			}
			return nil
		}
		used = loadLimit - decision[2].(int64)
	}
	before, unsure := p.used, p.unsure
	p.used, p.unsure = used, 0
	if used < before+1 || used > before+1+unsure {
		return fmt.Errorf("%s has counted %d after %d and %d failed requests", p.command, used, before, unsure)
	}
	return nil
}

// load takes units from counters of several kinds and from loans, and sends requests for keys that must be refused.
type load struct {
	t      *testing.T
	probes [loadWorkers][]*probe
}

// newLoad writes the policies, blocks and bans of the load.
func newLoad(n *node) *load {
	l := &load{t: n.t}
	setup := []string{"POLICY SET guarded token-bucket 1 1/m BAN 2 1m 1d"}
	counters := []string{"INCR load-number:#", "RPUSH load-list:# x"}
	for name, spec := range map[string]string{"bucket": "token-bucket %d 1/s", "fixed": "fixed-window %d 1d", "sliding": "sliding-window %d 1d", "log": "sliding-log %d 1d"} {
		setup = append(setup, "POLICY SET load-"+name+" "+fmt.Sprintf(spec, loadLimit))
		counters = append(counters, "LIMIT load-"+name+" #")
	}
	for i := range loadKeys {
		w := &l.probes[i/len(counters)%loadWorkers]
		*w = append(*w, &probe{command: strings.ReplaceAll(counters[i%len(counters)], "#", fmt.Sprint(i))})
		switch key := fmt.Sprint("k", i); i % 15 {
		case 0:
			key = fmt.Sprint("198.51.100.", i/15) // every shard has the overrides of addresses
			fallthrough
		case 1:
			setup = append(setup, "OVERRIDE SET load-bucket "+key+" BLOCK FOR 1d")
			*w = append(*w, &probe{command: "LIMIT load-bucket " + key, refused: "blocked"})
		case 2:
			setup = append(setup, "LIMIT guarded "+key+repeat(3, "; LIMIT guarded "+key))
			*w = append(*w, &probe{command: "LIMIT guarded " + key, refused: "banned"})
		case 3, 4:
			*w = append(*w, &probe{command: fmt.Sprintf("BORROW load-bucket %s id %d TTL 1h", key, loadLoan), borrows: true})
		}
	}
	n.do(strings.Join(setup, "; "))
	l.during("the first units", deployment{n}, mustAnswer, func() {})
	return l
}

// clone returns a load for a copy of the state, such as a restored backup.
func (l *load) clone() *load {
	c := &load{t: l.t}
	for i, probes := range l.probes {
		for _, p := range probes {
			c.probes[i] = append(c.probes[i], new(*p))
		}
	}
	return c
}

// during runs the load through some nodes from before f until each probe has had a reply after it.
func (l *load) during(phase string, through deployment, failures bool, f func()) {
	var workers, started sync.WaitGroup
	var over atomic.Bool
	var replies, failed atomic.Int64
	begun := time.Now()
	for _, probes := range l.probes {
		started.Add(1)
		workers.Go(func() {
			ready := sync.OnceFunc(started.Done)
			defer ready()
			conns := connections{}
			defer conns.close()
			for i, last := 0, 0; last < len(probes) && !l.t.Failed(); i++ {
				late := over.Load()
				p, addr := probes[i%len(probes)], through[(i+i/len(probes))%len(through)].addr
				reply, err := conns.do(addr, p.request())
				if err != nil && failures && !late {
					if !errors.Is(err, errNotSent) {
						p.unsure++
					}
					failed.Add(1)
					continue
				}
				if err == nil {
					err = p.check(reply)
				}
				if err != nil {
					l.t.Errorf("%s, through %s: %s: %v", phase, addr, p.command, err)
				}
				replies.Add(1)
				if late {
					last++
				}
				ready()
			}
		})
	}
	func() {
		defer workers.Wait() // also if f ends the test
		defer over.Store(true)
		started.Wait()
		f()
	}()
	l.t.Logf("%s: %d replies and %d failures in %v", phase, replies.Load(), failed.Load(), time.Since(begun).Round(time.Millisecond))
	if l.t.Failed() {
		l.t.FailNow()
	}
}

var errNotSent = errors.New("not sent")

// connections are those of one worker, by address.
type connections map[string]redis.Conn

// do sends a command once. A connection that a restart has closed is replaced first.
func (cs connections) do(addr, command string) (any, error) {
	c := cs[addr]
	if c != nil {
		if _, err := c.Do("PING"); err != nil {
			_ = c.Close()
			delete(cs, addr)
		}
	}
	if cs[addr] == nil {
		var err error
		if c, err = redis.Dial("tcp", addr, redis.DialReadTimeout(testnet.Patience)); err != nil {
			return nil, fmt.Errorf("%w: %w", errNotSent, err)
		}
		cs[addr] = c
	}
	words := strings.Fields(command)
	return c.Do(words[0], redis.Args{}.AddFlat(words[1:])...)
}

func (cs connections) close() {
	for _, c := range cs {
		_ = c.Close()
	}
}
