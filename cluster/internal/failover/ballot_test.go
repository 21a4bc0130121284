package failover

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestWhoWinsAPoll(t *testing.T) {
	voter := func(id raft.ServerID, edit func(*Ballot)) Ballot {
		b := Ballot{ID: id, Term: 5, LastTerm: 5, LastIndex: 10, Misses: true, Eligible: true}
		edit(&b)
		return b
	}
	for name, c := range map[string]struct {
		late, wins bool
		other      func(*Ballot)
	}{
		"a tie, with the lower ID":      {false, true, func(*Ballot) {}},
		"a tie, with the higher ID":     {false, false, func(b *Ballot) { b.ID = "a" }},
		"the lower ID cannot stand":     {false, true, func(b *Ballot) { b.ID, b.Eligible = "a", false }},
		"the other hears the leader":    {false, false, func(b *Ballot) { b.Misses = false }},
		"an abstention":                 {false, false, func(b *Ballot) { *b = Ballot{} }},
		"a longer log":                  {false, false, func(b *Ballot) { b.LastIndex, b.Eligible = 11, false }},
		"a longer log of an older term": {false, true, func(b *Ballot) { b.LastTerm, b.LastIndex = 4, 99 }},
		"a newer term":                  {false, false, func(b *Ballot) { b.Term++ }},
		"during a transfer":             {true, false, func(b *Ballot) { b.Eligible = false }},
		"its candidate can win":         {true, false, func(b *Ballot) { b.Standing = true }},
		"its candidate lacks an entry":  {true, true, func(b *Ballot) { b.Standing, b.LastIndex = true, 9 }},
	} {
		if got := voter("b", func(b *Ballot) { b.electionRunning = c.late }).winsPoll([]Ballot{voter("c", c.other)}, 2); got != c.wins {
			t.Errorf("%s: wins is %v", name, got)
		}
	}
}
