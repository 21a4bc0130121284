package router

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

func TestADroppedPolicyKeepsItsFailureModeForASidecar(t *testing.T) {
	words := func(text string) [][]byte { return bytes.Split([]byte(text), []byte(" ")) }
	ks, _ := engine.New(engine.Options{Shards: 1})
	p, _ := policy.Parse([]byte("login"), words("token-bucket 5 1/h FAIL closed"))
	err := ks.Begin(0).EditPolicies(func(s *policy.Set) error {
		return errors.Join(s.Revise([]policy.Policy{p}, "", 1), s.Revise(nil, "", 2))
	})
	if err != nil {
		t.Fatal(err)
	}
	table := command.NewTable(command.StoreCommands()...)
	args := words("ENFORCE open@1 together login alice 1    ")
	s := crossShardCheck{
		batchRunner: &batchRunner{Router: &Router{Asker: &dispatch.Asker{State: ks, Table: table, Clock: func() int64 { return 0 }}}},
		request:     &store.Request{Args: args, Cmd: table.Named(args[0]).Index()},
		command:     check.CmdEnforce, check: check.Parse(check.CmdEnforce, args),
		rows: []limitState{{down: result{outcome: store.NotApplied}}}, decided: true,
	}
	s.applyLostShardFailureModes()
	if got := s.rows[0].Row; s.hasFailed() || got.Reason != check.ReasonClosed || got.Allowed != 0 {
		t.Errorf("the limit is answered with %+v, %+v", got, s.failure)
	}
}
