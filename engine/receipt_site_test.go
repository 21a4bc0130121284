package engine

import (
	"net/netip"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// site is a keyspace with the policy api, and a copy of it that follows its journal or its effects.
type site struct {
	t        *testing.T
	way      string
	ks, copy *Keyspace
	o        *Overlay
	now      int64
	from     netip.Prefix // of all requests
}

var siteWays = []string{"direct", "atomic", "replicated"}

// midnight begins a day in UTC, and so a window of every period in these tests.
const midnight = t0 - t0%dayNs

func newSite(t *testing.T, way string, maxMemory int64) *site {
	return newSiteWith(t, way, Options{Shards: 4, Track: true, MaxMemory: maxMemory})
}

func newSiteWith(t *testing.T, way string, options Options) *site {
	s := &site{t: t, way: way, now: midnight}
	s.use(newKeyspace(t, options), newKeyspace(t, options))
	return s
}

func (s *site) use(ks, copy *Keyspace) {
	s.ks, s.copy, s.o = ks, copy, ks.NewOverlay()
	if s.way != "replicated" {
		copy.SetJournal(nil)
		ks.SetJournal(replayer{s.t, copy})
	}
}

// failOver goes on with the copy.
func (s *site) failOver() { s.use(s.copy, s.ks) }

func eachSite(t *testing.T, maxMemory int64, test func(s *site)) {
	for _, way := range siteWays {
		t.Run(way, func(t *testing.T) {
			s := newSite(t, way, maxMemory)
			test(s)
			s.checkCopy()
		})
	}
}

func (s *site) checkCopy() {
	s.t.Helper()
	s.copy.Advance(s.ks.Latest())
	if hashOfState(s.t, s.ks) != hashOfState(s.t, s.copy) {
		s.t.Fatal("the copy differs")
	}
}

// do runs one transaction. f may run several times.
func (s *site) do(f func(tx *Tx)) {
	s.t.Helper()
	switch s.way {
	case "direct":
		at(s.ks, s.now, f)
	case "atomic":
		s.ks.Atomic(s.o, s.now, func(tx *Tx) bool { f(tx); return true })
	default:
		f(s.o.Begin(s.now))
		(&replicated{s.ks, s.copy, s.o}).commit(s.t, s.now)
		s.o.AddCounts()
	}
}

func (s *site) must(f func(tx *Tx) error) {
	s.t.Helper()
	var err error
	s.do(func(tx *Tx) { err = f(tx) })
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) setPolicy(spec string) {
	s.t.Helper()
	s.must(func(tx *Tx) error { return tx.SetPolicy(lendingPolicy(s.t, spec)) })
}

func (s *site) policy(tx *Tx) *Policy {
	p := tx.Policy([]byte("api"))
	if s.from.IsValid() {
		p = new(*p)
		p.From = s.from
	}
	return p
}

// override sets that of a key, or of a network.
func (s *site) override(key, words string) {
	s.t.Helper()
	s.must(func(tx *Tx) error {
		p := s.policy(tx)
		o, length, wrong := parseOverride(p, words)
		if wrong != nil {
			return wrong
		}
		o.Until = Forever
		if length > 0 {
			o.Until = s.now + length
		}
		if n, err := netip.ParsePrefix(key); err == nil {
			return tx.SetNetworkOverride(p, n, o)
		}
		return tx.SetOverride(p, apiKey(key), o)
	})
}

func apiKey(key string) []byte { return []byte("api:" + key) }

// request makes one whose receipt lives as long as it can.
func (s *site) request(tx *Tx, key, id string, cost int64) Request {
	r := Request{Policy: s.policy(tx), Key: apiKey(key), Cost: cost, ID: []byte(id), TTL: MaxReceiptTTL}
	if counter := tx.CounterFor(r.Policy, r.Key); len(counter) != len(r.Key) {
		r.Key, r.Caller = counter, r.Key
	}
	return r
}

func (s *site) decide(key, id string, cost int64, m limit.Mode, edits ...func(*Request)) (d Decision, err error) {
	s.do(func(tx *Tx) {
		r := s.request(tx, key, id, cost)
		for _, edit := range edits {
			edit(&r)
		}
		err = tx.Decide(&r, m)
		d = r.Decision
	})
	return d, err
}

// take decides a request, which must have the reason want.
func (s *site) take(key, id string, cost int64, want Reason, edits ...func(*Request)) Decision {
	s.t.Helper()
	d, err := s.decide(key, id, cost, limit.Consume, edits...)
	if err != nil || d.Reason != want {
		s.t.Fatalf("%d units of %.20s with ID %q: %+v, %v, want %v", cost, key, id, d, err, want)
	}
	return d
}

// within sets a request's MaxWait.
func within(ns int64) func(*Request) { return func(r *Request) { r.MaxWait = ns } }

func (s *site) trySettle(key, id string, cost int64) (known bool, err error) {
	s.do(func(tx *Tx) { known, err = tx.Settle(apiKey(key), []byte(id), cost) })
	return known, err
}

func (s *site) settle(key, id string, cost int64, want bool) {
	s.t.Helper()
	if known, err := s.trySettle(key, id, cost); err != nil || known != want {
		s.t.Fatalf("settling %q of %.20s at %d: %v, %v, want %v", id, key, cost, known, err, want)
	}
}

func (s *site) del(key string) { s.do(func(tx *Tx) { tx.Delete(apiKey(key)) }) }

func (s *site) inspect(key string) (i Info) {
	at(s.ks, s.now, func(tx *Tx) { i, _ = tx.Inspect(apiKey(key)) })
	return i
}

func (s *site) wantUsed(key string, want int64) {
	s.t.Helper()
	if got := s.inspect(key).Used; got != want {
		s.t.Fatalf("%.40s has used %d, want %d", key, got, want)
	}
}

// dailySpecs allow 100 a day, by each algorithm that leaves receipts.
var dailySpecs = []string{
	"token-bucket 100 100/1d", "leaky-bucket 100 100/1d", "fixed-window 100 1d", "sliding-window 100 1d", "sliding-log 100 1d",
	"calendar-window 100 day", "calendar-window 100 day HISTORY 2",
}

func eachDailyPolicy(t *testing.T, options string, test func(s *site)) {
	for _, spec := range dailySpecs {
		t.Run(spec, func(t *testing.T) {
			eachSite(t, 0, func(s *site) { s.setPolicy(spec + " " + options); test(s) })
		})
	}
}
