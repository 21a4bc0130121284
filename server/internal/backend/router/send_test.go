package router

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// olderLeader is a deployment of two shards. The second has all slots, and its leader lacks LEAK.
type olderLeader struct {
	Group
	m *store.ShardMap
}

var whyLacksLeak = store.CauseUnknownCommand.Reason(` "LEAK": do all nodes run the same version?`)

func (g olderLeader) Shards() *store.ShardMap      { return g.m }
func (olderLeader) DecisionTimeout() time.Duration { return time.Second }

// RunOn runs only the first request, as a cluster.Group does once the leader has refused a batch.
func (olderLeader) RunOn(_ int, b *store.Batch, _ time.Time) {
	b.Requests = b.Requests[:1]
	if string(b.Requests[0].Args[0]) == "LEAK" {
		b.Outcome = store.NotApplied
		b.SetReason(whyLacksLeak)
	} else {
		b.Outcome, b.Out = store.Decided, append(b.Out, "+decided\r\n"...)
		b.SetReason(store.Reason{})
	}
	b.Done(b)
}

func TestACommandUnknownToAShardsLeaderIsNoOutage(t *testing.T) {
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		t.Fatal(err)
	}
	m := &store.ShardMap{Self: 1, Shards: []store.Shard{{ID: 1}, {ID: 2}}, SlotOwners: new(store.SlotOwners)}
	for n := range m.Owner {
		m.Owner[n] = 2
	}
	table := command.NewTable(command.StoreCommands()...)
	refused := "-ERR " + whyLacksLeak.String() + "\r\n"
	for pipeline, want := range map[string]string{
		"LEAK k 9 1": refused,
		"THROTTLE k 9 1; LEAK k 9 1; THROTTLE k 9 1": "+decided\r\n" + refused + "+decided\r\n",
	} {
		a := &dispatch.Asker{Table: table, State: ks, Partial: true, Mode: policy.FailOpen, Clock: func() int64 { return 0 }}
		a.Store = &Router{Group: olderLeader{m: m}, Table: table, Asker: a}
		b := dispatch.NewBatch()
		for line := range strings.SplitSeq(pipeline, ";") {
			args := bytes.Fields([]byte(line))
			cmd, wrong := table.Find(args)
			if wrong != "" {
				t.Fatalf("%s: %s", line, wrong)
			}
			b.Requests = append(b.Requests, store.Request{Args: args, Cmd: cmd.Index(), Proto: 2})
		}
		a.Ask(b)
		if string(b.Out) != want || a.Outage() {
			t.Errorf("%s: outage %t, replies %q, want %q", pipeline, a.Outage(), b.Out, want)
		}
	}
}
