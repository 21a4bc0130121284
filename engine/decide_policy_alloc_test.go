package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// TestDecisionsUnderPoliciesDoNotAllocate fails when one does, once the keys are there: on
// the keyspace itself, or on an overlay that was used before.
func TestDecisionsUnderPoliciesDoNotAllocate(t *testing.T) {
	many, one := still(1<<40).Params(), still(1).Params()
	ban := policy.Ban{After: limit.MaxUnits, Within: 3600 * second, For: 3600 * second}
	soon := ban
	soon.After = 1
	window := limit.Params{A: 1 << 40, C: 3600 * second}
	policies := map[string]policy.Policy{
		"a bucket":            {Kind: limit.KindBucket, Limit: many},
		"refused":             {Kind: limit.KindBucket, Limit: one},
		"scaled":              {Kind: limit.KindBucket, Limit: many, Scale: 50},
		"one that bans":       {Kind: limit.KindBucket, Limit: many, Ban: ban},
		"refused by it":       {Kind: limit.KindBucket, Limit: one, Ban: ban},
		"banned":              {Kind: limit.KindBucket, Limit: one, Ban: soon},
		"one that only looks": {Kind: limit.KindLeak, Limit: one, Shadow: true, Jitter: 10},
		"a window":            {Kind: limit.KindSliding, Limit: window, Ban: soon},
		"a calendar window":   aDay(1 << 40),
		"a banned window":     {Kind: limit.KindSliding, Limit: limit.Params{A: 1, C: 3600 * second}, Ban: soon},
	}
	keys := make([][]byte, 30)
	for i := range keys {
		keys[i] = fmt.Append(nil, "key ", i)
	}
	type decide func(tx *Tx) error
	calls := map[string]decide{}
	for what, p := range policies {
		if p.Scale == 0 {
			p.Scale = 100
		}
		for _, name := range []string{"", "named"} {
			p.Name = name
			under := NewPolicy(p)
			calls[what+" "+name] = func(tx *Tx) (err error) {
				for _, key := range keys {
					if _, e := tx.Limit(&under, key, 1, limit.Consume, nil); e != nil {
						err = e
					}
				}
				return err
			}
		}
	}
	for _, of := range [][3]string{{"a bucket", "one that bans", "a window"}, {"a bucket", "refused", "banned"}} {
		all := make([]Request, 3)
		for i, what := range of {
			p := policies[what]
			p.Scale = 100
			under := NewPolicy(p)
			all[i].Policy, all[i].Cost = &under, 1
		}
		calls[fmt.Sprintf("all of %q", of)] = func(tx *Tx) (err error) {
			for i := range keys[2:] {
				for j := range all {
					all[j].Key = keys[i+j]
				}
				if _, e := tx.LimitAll(all); e != nil {
					err = e
				}
			}
			return err
		}
	}
	for what, decide := range calls {
		ks := newKeyspace(t, Options{})
		var tx Tx
		direct := func() error {
			ks.BeginInto(&tx, t0)
			defer tx.End()
			return decide(&tx)
		}
		o, buf := newKeyspace(t, Options{}).NewOverlay(), []byte(nil)
		overlay := func() error {
			err := decide(o.Begin(t0))
			buf = o.Append(buf[:0])
			o.AddCounts()
			return err
		}
		for where, run := range map[string]func() error{"directly": direct, "in an overlay": overlay} {
			var err error
			for range 3 {
				err = run()
			}
			if n := testing.AllocsPerRun(20, func() { err = run() }); n > 0 || err != nil {
				t.Errorf("%s, %s: %v allocations in %d decisions, %v", what, where, n, len(keys), err)
			}
		}
	}
}
