package engine

import (
	"cmp"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The gates compare numbers, so a feature of an existing level stands in for one of the next.

func TestAPolicyWaitsForItsLevel(t *testing.T) {
	p := parsePro(t, "0 month")
	o := newKeyspace(t, Options{}).NewOverlay()
	edits := map[string]func(tx *Tx) error{
		"POLICY SET": func(tx *Tx) error { return tx.SetPolicy(p) },
		"a file": func(tx *Tx) error {
			_, err := tx.ApplyPolicies([]policy.Policy{p}, PolicyFile{Hash: "h", Read: 1})
			return err
		},
		"a revision": func(tx *Tx) error {
			return tx.EditPolicies(func(s *policy.Set) error { return s.Revise([]policy.Policy{p}, "h", 1) })
		},
	}
	for name, edit := range edits {
		o.Level, o.KeyLevel = p.Level()-1, p.Level() // another shard is behind
		if err := edit(o.Begin(t0)); err != ErrLevel || o.Size() > 0 {
			t.Errorf("%s below the level: %v, and a write set of %d bytes", name, err, o.Size())
		}
		o.Level = p.Level()
		if err := edit(o.Begin(t0)); err != nil {
			t.Errorf("%s at the level: %v", name, err)
		}
	}
}

func TestASilentShardIsNotCalledOld(t *testing.T) {
	p := parsePro(t, "0 month")
	o := newKeyspace(t, Options{}).NewOverlay()
	o.Level, o.KeyLevel, o.LevelUnsure = p.Level()-1, p.Level(), true
	if err := o.Begin(t0).SetPolicy(p); err != errLevelUnconfirmed {
		t.Errorf("if this shard has the level: %v", err)
	}
	o.KeyLevel--
	if err := o.Begin(t0).SetPolicy(p); err != ErrLevel {
		t.Errorf("if this shard lacks the level: %v", err)
	}
}

func TestAKindWaitsOnlyForItsOwnShard(t *testing.T) {
	p, level := NewPolicy(aDay(10)), limit.KindCalendar.Level()
	o := newKeyspace(t, Options{}).NewOverlay()
	o.Level, o.KeyLevel = level-1, level-1
	if _, err := o.Begin(t0).Limit(&p, acmeKey, 1, limit.Consume, nil); err != ErrLevel || o.Writes() > 0 {
		t.Errorf("below the level: %v, and %d writes", err, o.Writes())
	}
	o.KeyLevel = level
	if _, err := o.Begin(t0).Limit(&p, acmeKey, 1, limit.Consume, nil); err != nil {
		t.Errorf("at the level: %v", err)
	}
}

func TestAReadHasTheLevelOfItsShard(t *testing.T) {
	tx := newKeyspace(t, Options{}).BeginRead(t0, FormatLevel-1)
	defer tx.End()
	if !tx.isLevelActive(FormatLevel-1) || tx.isLevelActive(FormatLevel) {
		t.Error("the read does not run at the level that it was given")
	}
}

func TestAnOverrideOfANetworkWaitsForAllShards(t *testing.T) {
	o := newKeyspace(t, Options{}).NewOverlay()
	tx := o.Begin(t0)
	define(t, tx, "calendar-window 10 month")
	o.Level, o.KeyLevel = limit.KindLayers.Level()-1, limit.KindLayers.Level()
	stackTwo := func(of func() Layers) error {
		errOpen := of().Push(Override{Rule: policy.Open, Until: Forever}, false)
		return cmp.Or(errOpen, of().Push(Override{Rule: policy.Block, Until: Forever}, false))
	}
	if err := stackTwo(func() Layers { return LayersOf(tx, tx.Policy(proName), acmeKey) }); err != nil {
		t.Errorf("a key: %v", err)
	}
	office, _ := policy.ParseNetwork([]byte("10.0.0.0/8"))
	if err := stackTwo(func() Layers { return NetworkLayersOf(tx, tx.Policy(proName), office) }); err != ErrLevel {
		t.Errorf("a network: %v", err)
	}
}
