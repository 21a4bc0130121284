package client

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// settlementTable is testdata/settlement.json, which says what its fields mean.
type settlementTable struct {
	Commands map[string]string
	Replies  map[string]any
	Rules    []settlementRule
}

type settlementRule struct {
	Name string
	From struct {
		State   string
		Cost    int64
		Charged *int64
		Lease   bool
		OwnID   bool `json:"own_id"`
		AtMost  bool `json:"at_most"`
	}
	Events []struct {
		Send, Reply, Then string
		Sent, Answered    int
	}
	Record map[string]any
}

var settlementStates = map[string]settlementState{
	"charged": stateCharged, "uncertain": stateUncertain, "maybe_charged": stateMaybeCharged, "maybe_leased": stateMaybeLeased,
	"unknown_algorithm": stateUnknownAlgorithm, "uncharged": stateUncharged, "raced": stateRaced, "absent": stateAbsent, "final": stateFinal,
}

func TestTheSharedRulesOfSettlement(t *testing.T) {
	text, err := os.ReadFile("testdata/settlement.json")
	if err != nil {
		t.Fatal(err)
	}
	var table settlementTable
	if err := json.Unmarshal(text, &table); err != nil || len(table.Rules) == 0 {
		t.Fatalf("%d rules, %v", len(table.Rules), err)
	}
	for _, rule := range table.Rules {
		t.Run(rule.Name, func(t *testing.T) {
			l := watchLosses(t)
			bubble(t, Options{OnUnsettled: l.add}, always(1), func(t *testing.T, f *fake, c *Client) {
				s := rule.makeSettlement()
				table.runEvents(t, f, c, &rule, s)
				if s.needsServer() {
					c.reporter.report(s)
				}
				synctest.Wait()
				var got map[string]any
				for _, u := range l.records {
					got = map[string]any{"charged": nil, "maybe_applied": u.MaybeApplied, "stake": float64(s.unitsAtStake())}
					if u.Charged != unknownCharge {
						got["charged"] = float64(u.Charged)
					}
				}
				if !reflect.DeepEqual(got, rule.Record) {
					t.Errorf("the record is %v, want %v", got, rule.Record)
				}
			})
		})
	}
}

func (r *settlementRule) makeSettlement() *settlement {
	request := For("tokens@pro", "acme", Cost(500))
	if r.From.AtMost {
		AtMost()(&request.q)
	}
	now := time.Now()
	s := newSettlement(&request.q)
	s.requestIdentity = requestIdentity{id: "r", randomID: !r.From.OwnID, expiry: expiryBounds{now.Add(time.Minute), now.Add(10 * time.Minute)}, reservedAt: now}
	s.state = settlementStates[r.From.State]
	s.cost = r.From.Cost
	s.lease = r.From.Lease
	if r.From.Charged != nil {
		s.charged = *r.From.Charged
	}
	return &s
}

func (table *settlementTable) runEvents(t *testing.T, f *fake, c *Client, rule *settlementRule, s *settlement) {
	passUntil := func(second int) { time.Sleep(time.Duration(second)*time.Second - time.Since(s.reservedAt)) }
	for i, event := range rule.Events {
		passUntil(event.Sent)
		f.set(false, always(fakeReplyOf(table.Replies[event.Reply])))
		ttl := formatDuration(time.Until(s.expiry.latest) + time.Millisecond)
		want := strings.NewReplacer("{cost}", fmt.Sprint(s.cost), "{ttl}", ttl).Replace(table.Commands[event.Send])
		o := c.attempt(t.Context(), s.nextCommand())
		if sent := strings.Join(f.took(), "; "); sent != want {
			t.Fatalf("event %d: sent %q, want %q", i, sent, want)
		}
		passUntil(event.Answered)
		before := describeState(s)
		advanced := s.applyOutcome(o)
		if got := describeState(s); got != event.Then || advanced != (got != before) {
			t.Fatalf("event %d: %s, want %s; advanced: %v", i, got, event.Then, advanced)
		}
	}
}

func describeState(s *settlement) string {
	for name, state := range settlementStates {
		if s.state == state && s.reason == "" {
			return name
		}
	}
	return string(s.reason)
}

// fakeReplyOf converts a reply of the table, in which a string is an error.
func fakeReplyOf(reply any) any {
	switch reply := reply.(type) {
	case float64:
		return int(reply)
	case string:
		return failure(reply)
	}
	var fields []any
	for _, field := range reply.([]any) {
		if number, ok := field.(float64); ok {
			field = int(number)
		}
		fields = append(fields, field)
	}
	return fields
}
