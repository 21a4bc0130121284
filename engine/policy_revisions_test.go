package engine

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/policy"
)

func bucketNamed(name string, capacity int) policy.Policy {
	p, err := policy.Parse([]byte(name), bytes.Fields(fmt.Appendf(nil, "token-bucket %d 1/h", capacity)))
	if err != nil {
		panic(err)
	}
	return p
}

func listing(s *policy.Set) (text string) {
	s.All(func(op uint8, body []byte) { text += fmt.Sprintf("%d %d %.60q\n", op, len(body), body) })
	return text
}

// A block lives as long as its policy is in force or retired, on the leader, on a follower and in another shard.
func TestRetiredPoliciesAndAttachmentsReplicate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		leader, _ := New(Options{Shards: 1})
		follower, _ := New(Options{Shards: 1})
		shard, _ := New(Options{Shards: 1})
		names := rapid.SampledFrom([]string{"a", "b", "c"})
		retiredBy, blocked := map[string]uint64{}, map[string]bool{}
		o, revision := leader.NewOverlay(), uint64(0)
		for now := range int64(rapid.IntRange(1, 12).Draw(t, "entries")) {
			tx := o.Begin(now + 1)
			for range rapid.IntRange(1, 3).Draw(t, "edits") {
				name := names.Draw(t, "name")
				p := tx.Policy([]byte(name))
				var err error
				switch rapid.IntRange(0, 5).Draw(t, "edit") {
				case 0:
					revision++
					var all []policy.Policy
					for _, p := range tx.Policies() {
						if p.File {
							retiredBy[p.Name] = revision
						}
					}
					for _, name := range rapid.SliceOfDistinct(names, rapid.ID).Draw(t, "file") {
						all = append(all, bucketNamed(name, int(revision)))
						delete(retiredBy, name)
					}
					err = tx.EditPolicies(func(s *policy.Set) error { return s.Revise(all, fmt.Sprint(revision), revision) })
				case 1:
					err = tx.EditPolicies(func(s *policy.Set) error { s.ForgetRetired(revision); return nil })
					for name, by := range retiredBy {
						if by < revision {
							delete(retiredBy, name)
							delete(blocked, name)
						}
					}
				case 2:
					if p != nil {
						err, blocked[name] = tx.SetOverride(p, []byte(name+":k"), Override{Rule: policy.Block, Until: Forever}), true
					}
				case 3:
					err = tx.SetPolicy(bucketNamed(name, 99))
					delete(retiredBy, name)
				case 4:
					if tx.DeletePolicy([]byte(name)) {
						delete(blocked, name)
					}
				case 5:
					data := strings.Repeat("\x00x", rapid.SampledFrom([]int{0, 1, MaxKey}).Draw(t, "size"))
					prefix := rapid.SampledFrom([]string{"", policy.PastPrefix}).Draw(t, "prefix")
					err = tx.EditPolicies(func(s *policy.Set) error { s.Attach(prefix+name, data); return nil })
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			want, effects := listing(tx.PolicySet()), o.Append(nil)
			if len(effects) > o.Size() {
				t.Fatalf("%d bytes of effects, but Size is %d", len(effects), o.Size())
			}
			if err := errors.Join(leader.Apply(now+1, effects), follower.Apply(now+1, effects), shard.Install(now+1, leader.ExportPolicies(nil))); err != nil {
				t.Fatal(err)
			}
			read := follower.Begin(now + 1)
			if got := listing(read.PolicySet()); got != want {
				t.Fatalf("the follower has\n%swant\n%s", got, want)
			}
			if got, want := listing(shard.Begin(0).PolicySet()), listing(read.PolicySet().WithoutPast()); got != want || strings.Contains(got, policy.PastPrefix) {
				t.Fatalf("the other shard has\n%swant\n%s", got, want)
			}
			slots := map[uint32]bool{}
			for _, name := range []string{"a", "b", "c"} {
				p, retired := read.Policy([]byte(name)), read.RetiredPolicy([]byte(name))
				if (retired != nil) != (retiredBy[name] > 0) || (p != nil && retired != nil) {
					t.Fatalf("%s: in force %v, retired %v; want it retired by %d", name, p, retired, retiredBy[name])
				}
				if p == nil {
					p = retired
				}
				if p == nil {
					continue
				}
				if _, has := read.Override(p, []byte(name+":k")); has != blocked[name] || slots[p.Slot] {
					t.Fatalf("%s: blocked %t, want %t; slot %d of %v", name, has, blocked[name], p.Slot, slots)
				}
				slots[p.Slot] = true
			}
			read.End()
		}
	})
}

func TestAFailedEditOfPoliciesChangesNothing(t *testing.T) {
	ks, _ := New(Options{})
	o, refused := ks.NewOverlay(), errors.New("refused")
	tx := o.Begin(1)
	attach := func(name string, result error) error {
		return tx.EditPolicies(func(s *policy.Set) error { s.Attach(name, "x"); return result })
	}
	if first, second := attach("kept", nil), attach("spoiled", refused); first != nil || second != refused {
		t.Fatal(first, second)
	}
	changed := ks.PoliciesChanged()
	if err := ks.Apply(1, o.Append(nil)); err != nil {
		t.Fatal(err)
	}
	<-changed
	if got := listing(ks.Begin(0).PolicySet()); got != "10 6 \"kept\\x00x\"\n" {
		t.Errorf("the set is %s", got)
	}
}
