//go:build !race

package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// measure is an override in the model: what was asked for, and until when.
type measure struct {
	word   string // BLOCK, OPEN, =, x or +
	number int64
	until  int64
}

func (m measure) standing() bool { return m.until == Forever }
func (m measure) raises() bool   { return m.word == "x" || m.word == "+" }

// customer is the model of one key of a quota with tiers. Its count, its grants and its measures are three things that
// know nothing of one another.
type customer struct {
	now      int64
	lifetime bool

	used, granted int64
	ids           map[string]struct{ units, at int64 }
	measures      []measure // the oldest first
	lastTier      string    // of the last check, while the counter remembers it
	tierIsKnown   bool
}

var planTiers = map[string]int64{"": 10, "free": 10, "pro": 107, "max": 10_009, "misspelt": 10}

func (c *customer) spec() string {
	period := map[bool]string{false: "month HISTORY 2", true: "lifetime"}[c.lifetime]
	return "calendar-window 10 " + period + " TIER free TIER pro 107 TIER max 10009"
}

func (c *customer) period() string {
	return map[bool]string{false: "month", true: "lifetime"}[c.lifetime]
}

func (c *customer) advance(by int64) {
	month := func() time.Month { return time.Unix(0, c.now).UTC().Month() }
	was := month()
	c.now += by
	if month() != was && !c.lifetime {
		c.used, c.granted, c.tierIsKnown = 0, 0, false
	}
	if c.drop(func(m measure) bool { return m.until <= c.now }) {
		c.tierIsKnown = false // nothing is written when a raise expires
	}
}

func (c *customer) drop(which func(measure) bool) (found bool) {
	had := len(c.measures)
	c.measures = slices.DeleteFunc(c.measures, which)
	return len(c.measures) < had
}

// newest returns the word of the newest measure that is no raise and that counts.
func (c *customer) newest(counts func(measure) bool) string {
	for _, m := range slices.Backward(c.measures) {
		if !m.raises() && counts(m) {
			return m.word
		}
	}
	return ""
}

func (c *customer) verdict() string { return c.newest(func(measure) bool { return true }) }

func (c *customer) hasWholeLimit() bool {
	return slices.ContainsFunc(c.measures, func(m measure) bool { return m.word == "=" })
}

func (c *customer) limit(tier string) int64 {
	units := planTiers[tier]
	for _, m := range c.measures {
		switch m.word {
		case "=":
			units = m.number
		case "+":
			units += m.number
		case "x":
			units *= m.number
		}
	}
	return units + c.granted
}

// set returns false if the measure is rejected.
func (c *customer) set(m measure, keepBlock bool) bool {
	isBlock := func(m measure) bool { return m.word == "BLOCK" }
	switch {
	case m.raises():
		return c.raise(m)
	case isBlock(m):
		c.drop(func(old measure) bool { return isBlock(old) && old.until <= m.until })
	case m.standing():
		c.drop(func(old measure) bool { return !(keepBlock && isBlock(old)) })
	default:
		c.drop(func(old measure) bool {
			same := old.word == m.word && (m.word == "OPEN" || old.number == m.number)
			return !old.standing() && (old.word == "=" || old.word == "OPEN") && (same || old.until <= m.until)
		})
	}
	blocks := slices.DeleteFunc(slices.Clone(c.measures), func(old measure) bool { return !isBlock(old) })
	if keepBlock && !isBlock(m) {
		c.drop(isBlock)
		c.measures = append(append(c.measures, m), blocks...)
	} else {
		c.measures = append(c.measures, m)
	}
	return true
}

func (c *customer) raise(m measure) bool {
	if c.newest(func(old measure) bool { return old.word != "BLOCK" && old.until >= m.until }) == "OPEN" {
		return false
	}
	at := slices.IndexFunc(c.measures, func(old measure) bool {
		return m.word == "x" && old.word == "x" && old.standing() == m.standing() && old.number == m.number
	})
	if at >= 0 {
		m.until = max(m.until, c.measures[at].until)
		if !slices.ContainsFunc(c.measures[at:], func(above measure) bool { return above.word == "=" || above.word == "OPEN" }) {
			c.measures[at] = m
			return true
		}
		c.measures = slices.Delete(c.measures, at, at+1)
	}
	c.measures = append(c.measures, m)
	return true
}

var planName, planKey = []byte(policyNames[0]), []byte(policyNames[0] + ":" + scriptKeys[0])

func planIn(tx *Tx, tier string) *Policy {
	p, _ := tx.Policy(planName).InTier([]byte(tier))
	return p
}

func (c *customer) definePlan() asking {
	return asking{what: "POLICY SET " + c.spec(), reply: "<nil>", run: func(tx *Tx) string {
		tx.DeletePolicy(planName)
		p, _ := policy.Parse(planName, bytes.Fields([]byte(c.spec())))
		return fmt.Sprint(tx.SetPolicy(p))
	}}
}

func (c *customer) check(t *rapid.T) asking {
	tier := rapid.SampledFrom([]string{"", "free", "pro", "pro", "max", "misspelt"}).Draw(t, "tier")
	cost, together := rapid.Int64Range(1, 60).Draw(t, "cost"), rapid.Bool().Draw(t, "LIMITALL")
	most, want := c.limit(tier), ""
	switch {
	case c.verdict() == "BLOCK":
		want = "blocked"
	case c.verdict() == "OPEN":
		want = "exempt"
	case c.used+cost > most:
		want = fmt.Sprint("quota", most, most-c.used)
	default:
		c.used += cost
		want = fmt.Sprint("ok", most, most-c.used)
	}
	if want != "blocked" && want != "exempt" {
		c.lastTier, c.tierIsKnown = tier, c.used > 0 && !c.hasWholeLimit()
	}
	return asking{what: fmt.Sprint("LIMIT @", tier, " ", cost), reply: want, run: func(tx *Tx) string {
		all := []Request{{Policy: planIn(tx, tier), Key: planKey, Cost: cost}, {Policy: planIn(tx, "max"), Key: []byte(string(planName) + ":other")}}
		var err error
		if together {
			_, err = tx.LimitAll(all)
		} else {
			all[0].Decision, err = tx.Limit(all[0].Policy, planKey, cost, limit.Consume, nil)
		}
		switch d := all[0].Decision; {
		case err != nil:
			return err.Error()
		case d.Reason == ReasonBlocked, d.Reason == ReasonExempt:
			return d.Reason.String()
		default:
			return fmt.Sprint(d.Reason.String(), d.Limit, d.Remaining)
		}
	}}
}

func (c *customer) override(t *rapid.T) asking {
	m := measure{word: rapid.SampledFrom([]string{"BLOCK", "OPEN", "=", "x", "+", "x", "+"}).Draw(t, "override"), until: Forever}
	words := m.word
	if m.number = rapid.Int64Range(2, 5).Draw(t, "number"); m.word == "=" {
		m.number *= 31
		words = strconv.FormatInt(m.number, 10) + " " + c.period()
	} else if m.raises() {
		words += strconv.FormatInt(m.number, 10)
	}
	if hours := rapid.SampledFrom([]int64{0, 0, 1, 12, 500}).Draw(t, "hours"); hours > 0 {
		m.until = c.now + hours*3600*second
	}
	keepBlock := rapid.Bool().Draw(t, "KEEPBLOCK")
	if len(c.measures) > 7 {
		return c.end(t)
	}
	accepted := c.set(m, keepBlock)
	c.tierIsKnown = c.tierIsKnown && !c.hasWholeLimit()
	return asking{what: fmt.Sprint("OVERRIDE SET ", words, " until ", m.until, keepBlock), reply: fmt.Sprint(accepted), run: func(tx *Tx) string {
		p := tx.Policy(planName)
		o, _, wrong := policy.ParseOverride(&p.Policy, bytes.Fields([]byte(words)))
		if wrong != nil {
			return wrong.Error()
		}
		o.Until = m.until
		return fmt.Sprint(LayersOf(tx, p, planKey).Push(o, keepBlock) == nil)
	}}
}

func (c *customer) end(t *rapid.T) asking {
	e := rapid.SampledFrom([]Ending{{OnlyBlocks: true}, {OnlyBlocks: true}, {OnlyTop: true}, {KeepBlock: true}, {}}).Draw(t, "ending")
	var found bool
	switch verdict := c.verdict(); {
	case e.OnlyTop && (verdict == "BLOCK" || verdict == "OPEN"):
		at := len(c.measures) - 1
		for c.measures[at].raises() {
			at--
		}
		c.measures, found = slices.Delete(c.measures, at, at+1), true
	case e.OnlyTop && len(c.measures) > 0 && c.measures[len(c.measures)-1].word == "=":
		c.measures, found = c.measures[:len(c.measures)-1], true
	default: // standing additions are one layer, so the model leaves the end of the top raise to TestLayersEndApart
		e.OnlyTop = false
		found = c.drop(func(m measure) bool {
			return (m.word == "BLOCK" && !e.KeepBlock) || (m.word != "BLOCK" && !e.OnlyBlocks)
		})
	}
	return asking{what: fmt.Sprintf("OVERRIDE DEL %+v", e), reply: reply(found, nil), run: func(tx *Tx) string {
		return reply(LayersOf(tx, tx.Policy(planName), planKey).End(e))
	}}
}

func (c *customer) grant(t *rapid.T) asking {
	id := rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f"}).Draw(t, "id")
	units := rapid.SampledFrom([]int64{50, 50, 500, -70}).Draw(t, "units")
	want := reply(true, nil)
	switch old, known := c.ids[id]; {
	case !known || c.now >= old.at+32*dayNs:
		c.ids[id] = struct{ units, at int64 }{units, c.now}
		c.granted = max(c.granted+units, 0)
	case old.units == units:
		want = reply(false, nil)
	default:
		want = reply(false, ErrGrantAmount)
	}
	return asking{what: fmt.Sprint("GRANT ", units, " ID ", id), reply: want, run: func(tx *Tx) string {
		return reply(GrantsOf(tx, tx.Policy(planName)).Add(planKey, []byte(id), units))
	}}
}

// look compares the count and the grants, and the limit of the last check while that is certain.
func (c *customer) look() asking {
	want, known, tier := fmt.Sprint(c.used, c.granted), c.tierIsKnown, c.lastTier
	if known {
		want += fmt.Sprint(" of ", c.limit(tier))
	}
	return asking{what: "USAGE", reply: want, run: func(tx *Tx) string {
		var u Usage
		p := tx.Policy(planName)
		tx.Usage(p, planKey, &u)
		got := fmt.Sprint(u.Counted, GrantsOf(tx, p).Units(planKey))
		if known {
			got += fmt.Sprint(" of ", u.Current.Limit)
		}
		return got
	}}
}

func (c *customer) next(t *rapid.T) asking {
	switch step := rapid.IntRange(0, 40).Draw(t, "step"); {
	case step < 14:
		return c.check(t)
	case step < 25:
		return c.override(t)
	case step < 31:
		return c.end(t)
	case step < 38:
		return c.grant(t)
	case step == 38:
		c.used, c.tierIsKnown = 0, false
		if c.lifetime {
			c.granted = 0
		}
		return asking{what: "DEL", run: func(tx *Tx) string { tx.Delete(planKey); return "" }}
	case step == 39:
		c.used, c.granted, c.tierIsKnown = 0, 0, false
		clear(c.ids)
		return asking{what: "FLUSHDB", run: func(tx *Tx) string { tx.FlushDB(); return "" }}
	}
	c.granted, c.measures, c.tierIsKnown = 0, nil, false
	clear(c.ids)
	if c.lifetime {
		c.used = 0
	}
	return c.definePlan()
}

// Tiers, layers and grants are applied in any order. Each ends without a trace on the others or the count: directly,
// through restarts, on replicas, and in transactions that are undone.
func TestPlansDoNotDestroyOneAnother(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := &customer{now: t0, lifetime: rapid.Bool().Draw(rt, "lifetime"), ids: map[string]struct{ units, at int64 }{}}
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(rt, "seed"), 1))
		subjects := map[string]subject{"restarted": newRestarted(t), "replicated": newReplicas(t), "atomic": newAtomicSubject(t)}
		direct := newKeyspace(t, Options{Shards: 4})
		commands := []asking{c.definePlan()}
		for range rapid.SampledFrom([]int{5, 20, 40}).Draw(rt, "steps") {
			commands = append(commands, c.next(rt), c.look())
			at(direct, c.now, func(tx *Tx) {
				for i := range commands {
					tx.Select(0)
					if got := commands[i].run(tx); got != commands[i].reply {
						rt.Fatalf("%s replies %s, want %s of %+v", commands[i].what, got, commands[i].reply, c)
					}
					commands[i].state = stateIn(tx)
				}
			})
			for name, subject := range subjects {
				if wrong := subject.run(c.now, commands); wrong != "" {
					rt.Fatalf("%s: %s", name, wrong)
				}
				if err := subject.end(t, c.now, rng); err != nil {
					rt.Fatalf("%s: %v", name, err)
				}
			}
			commands = nil
			c.advance(rapid.SampledFrom([]int64{0, 0, 0, second, 3600 * second, 12 * 3600 * second, 9 * dayNs}).Draw(rt, "later"))
		}
	})
}
