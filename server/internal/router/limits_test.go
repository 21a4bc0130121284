package router

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/command"
)

func TestADroppedPolicyKeepsItsFailureModeForASidecar(t *testing.T) {
	words := func(text string) [][]byte { return bytes.Split([]byte(text), []byte(" ")) }
	ks, _ := engine.New(engine.Options{Shards: 1})
	p, _ := policy.Parse([]byte("login"), words("token-bucket 5 1/h FAIL closed"))
	err := ks.Begin(0).EditPolicies(func(s *policy.Set) error {
		return errors.Join(s.Revise([]policy.Policy{p}, "", 1), s.Revise(nil, "", 2))
	})
	s := spanning{call: &call{Router: &Router{Asker: &ask.Asker{State: ks}}}, enforce: true, head: words("ENFORCE open@1")}
	s.limits = []command.LimitWords{{Words: words("1 login alice 1 ")}}
	if got := s.modeOf(0); err != nil || got[0] != policy.FailClosed {
		t.Errorf("the mode is %v: %v", got, err)
	}
}
