package command

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

func TestDeprecatedErrorsAreWhatCommandsReply(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(1)
	defer tx.End()
	x, jobs, large := []byte("x"), []byte("jobs"), []byte("9000000")
	p, wrong := policy.Parse(jobs, split("concurrency 1 1m"))
	if wrong != nil {
		t.Fatal(wrong)
	}
	p.File = true
	if _, err := tx.ApplyPolicies([]policy.Policy{p}, engine.PolicyFile{Hash: "x"}); err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2]string{
		{"THROTTLE  1 1", ErrEmptyKey},
		{"THROTTLE  1 1", ErrKey(nil)},
		{"THROTTLE k x 1", ErrCapacity(x)},
		{"THROTTLE k 1 x", ErrRate(x)},
		{"THROTTLE k 1 1 -1", ErrCost([]byte("-1"))},
		{"WINDOW k x 1", ErrLimit(x)},
		{"WINDOW k 1 x", ErrPeriod(x)},
		{"WINDOW k 9000000 1 LOG", ErrLogLimit(large)},
		{"ACQUIRE k 1 x", ErrTTL(x)},
		{"RELEASE k ", ErrLeaseID(nil)},
		{"REFUND k x", ErrUnits(x)},
		{"CL.THROTTLE k 9000000 1 9000000", ErrFillSeconds(large, []byte("1"), large)},
		{"LIMIT x k", ErrNoPolicy(x)},
		{"POLICY DEL jobs", ErrFilePolicy(jobs)},
		{"LIMITALL jobs k x", ErrLimitCost(x)},
		{"LIMITALL jobs k 1", ErrNeedsID(jobs)},
		{"LIMITALL jobs x 1 ID a jobs x 1 ID b", ErrTwoIDs(jobs, x)},
		{"LIMITALL" + strings.Repeat(" jobs k 1 ID a", MaxLimits+1), ErrTooManyLimits},
	} {
		args := bytes.Split([]byte(c[0]), []byte(" "))
		got, _ := (&Executor{Table: commands}).Execute(tx, []store.Request{{Args: args, Cmd: commands.Called(args).Index(), Proto: 2}}, nil)
		if string(got) != "-"+c[1]+"\r\n" {
			t.Errorf("%.40s: %q, want %q", c[0], got, c[1])
		}
	}
}
