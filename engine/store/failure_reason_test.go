package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/slot"
)

// wireTexts are what released nodes send and match. None may change.
var wireTexts = map[string]Reason{
	"":                                {},
	"the time for a decision is over": CauseOther.Reason("the time for a decision is over"),

	"its slot is moving to another shard (slots 5-16383, epoch 7, shard 2, state 3)":               SlotRecord{5, 16383, 7, 2, 3}.Reason(),
	"its slot is moving to another shard (slots 0-0, epoch 0, shard 0, state 0)":                   SlotRecord{}.Reason(),
	"its slot is moving to another shard (slots 1-1, epoch 4294967295, shard 65535, state 2)":      SlotRecord{1, 1, 1<<32 - 1, 1<<16 - 1, 2}.Reason(),
	"its slot is moving to another shard: this node knows no shard 3":                              CauseMoved.Reason(": this node knows no shard 3"),
	`the leader does not know the command "RULES": do all nodes run the same version?`:             CauseUnknownCommand.Reason(` "RULES": do all nodes run the same version?`),
	"only some keys are affected: shard 2 is down: it has not answered yet":                        CauseSomeKeys.Reason("shard 2 is down: it has not answered yet"),
	"only some keys are affected: its slot is moving to another shard: this node knows no shard 3": CauseSomeKeys.Reason(CauseMoved.Reason(": this node knows no shard 3").String()),

	"the node it was sent to is no longer the leader":                          CauseNotLeader.Reason(""),
	"this node has lost its leadership":                                        CauseDeposed.Reason(""),
	"this node is stopping":                                                    CauseStopping.Reason(""),
	"this node has failed and must be restarted":                               CauseFailed.Reason(""),
	"this node has failed and must be restarted: disk full":                    CauseFailed.Reason(": disk full"),
	"another change of the shards is running":                                  CauseShardsBusy.Reason(""),
	"another rebalance is running: stint shards list shows its progress":       CauseRebalanceBusy.Reason(""),
	"the rebalance was stopped":                                                CauseRebalanceStopped.Reason(""),
	"the key's shard has not yet got the newest revision of the configuration": CauseBehind.Reason(""),
}

func TestReasonsKeepTheirWireText(t *testing.T) {
	pinned := map[Cause]bool{}
	for text, r := range wireTexts {
		pinned[r.Cause] = true
		if r.String() != text || ParseReason(text) != r {
			t.Errorf("%q: formatted as %#v, parsed as %#v", text, r, ParseReason(text))
		}
	}
	if len(pinned) != len(causes) {
		t.Errorf("%d of %d causes have their text pinned", len(pinned), len(causes))
	}
}

func TestAnInvalidSlotRecordIsStillAMove(t *testing.T) {
	for _, detail := range []string{
		"", " (slots 1-2, epoch 3, shard 4, state 1", " (slots 1-2, epoch 3, shard 4)", " (slots -2, epoch 3, shard 4, state 1)",
		" (slots 2-1, epoch 3, shard 4, state 1)", " (slots 1-16384, epoch 3, shard 4, state 1)", " (slots 65537-2, epoch 3, shard 4, state 1)",
		" (slots 1-2, epoch 4294967296, shard 4, state 1)", " (slots 1-2, epoch 3, shard 65536, state 1)", " (slots 1-2, epoch 3, shard 4, state 256)",
	} {
		if want := CauseMoved.Reason(detail); ParseReason(want.String()) != want {
			t.Errorf("%q: %#v", detail, ParseReason(want.String()))
		}
	}
}

func TestParseReply(t *testing.T) {
	const down = "CLUSTERDOWN no decision can be made: "
	for reply, want := range map[string]Cause{
		"":                              CauseOther,
		"ERR":                           CauseOther,
		down + "no leader is known":     CauseOther,
		"ERR the rebalance was stopped": CauseRebalanceStopped,
		"ERR the script was stopped":    CauseOther,

		`ERR the leader does not know the command "ENFORCE"`:                                      CauseUnknownCommand,
		down + `the leader does not know the command "RULES"`:                                     CauseUnknownCommand,
		"ERR unknown policy 'a the leader does not know the command'":                             CauseOther,
		"INDETERMINATE outcome unknown: only some keys are affected: this node is stopping":       CauseSomeKeys,
		down + "upstream 10.0.0.1:6390: " + down + "only some keys are affected: shard 2 is down": CauseSomeKeys,
	} {
		if got := ParseReply(reply); got.Cause != want || (want == CauseOther && got.String() != reply) {
			t.Errorf("%q: %#v, want cause %d", reply, got, want)
		}
	}
}

func TestABatchsReasonFollowsWhy(t *testing.T) {
	var b Batch
	moved := SlotRecord{1, 2, 3, 4, 2}.Reason()
	for text, want := range wireTexts {
		b.SetReason(moved)
		if b.Why != moved.String() || b.Reason() != moved {
			t.Fatalf("after SetReason: %q, %#v", b.Why, b.Reason())
		}
		b.Why = text
		if b.Reason() != want {
			t.Errorf("a store sets only Why to %q: %#v", text, b.Reason())
		}
	}
}

func TestReasonsDoNotAllocate(t *testing.T) {
	var b Batch
	allocs := testing.AllocsPerRun(10, func() {
		b.SetReason(CauseStopping.Reason(""))
		b.SetReason(CauseOther.Reason(b.Why))
		for b.Why = range wireTexts {
			b.SetReason(b.Reason())
			b.SetReason(ParseReply(b.Why))
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func FuzzParseReason(f *testing.F) {
	for text := range wireTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r := ParseReason(text)
		detail, ok := strings.CutPrefix(text, causes[r.Cause].text)
		if made := r.Cause.Reason(detail); !ok || r.String() != text || made.Cause != r.Cause {
			t.Fatalf("%q is parsed as %#v", text, r)
		}
		// Releases up to format level 8 read the record with this format. They also accept extra spaces, which none sends.
		var old SlotRecord
		_, err := fmt.Sscanf(text, "its slot is moving to another shard (slots %d-%d, epoch %d, shard %d, state %d)", &old.First, &old.Last, &old.Epoch, &old.Shard, &old.State)
		valid := err == nil && old.First <= old.Last && old.Last < slot.Count
		if claimed, sent := r.Slots != (SlotRecord{}), valid && old.Reason().String() == text; (claimed || sent) && (!valid || r.Slots != old) {
			t.Fatalf("%q has the record %+v; Sscanf reads %+v, %v", text, r.Slots, old, err)
		}
		for _, code := range []string{"ERR ", "CLUSTERDOWN no decision can be made: "} {
			if got := ParseReply(code + text); (r.Cause != CauseOther && got != r) || !strings.HasSuffix(code+text, got.String()) {
				t.Fatalf("%q is parsed as %#v", code+text, got)
			}
		}
	})
}
