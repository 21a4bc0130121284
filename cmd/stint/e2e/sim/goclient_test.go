//go:build unix

package sim

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// sendDirect is a call by the program that embeds the node.
func sendDirect(_ *caller, r *request) error {
	server := r.node.Server()
	if server == nil {
		r.effect = harness.NotApplied
		return errors.New("the program is not running")
	}
	direct, err := client.New(client.Options{Direct: server, Retry: -1}) // as in useGoClient
	if err != nil {
		return err
	}
	defer direct.Close()
	err = call(direct, r)
	if r.node.Server() != server { // a simulated process lives on after a kill, but its disk does not
		r.effect = harness.Unknown
		return errors.New("the program has ended meanwhile")
	}
	return err
}

func sendGo(c *caller, r *request) error { return call(c.goClient, r) }

func call(limits *client.Client, r *request) (err error) {
	before := limits.Stats()
	var all client.Result
	var each []client.Result
	if k := r.keys[0]; len(r.keys) == 1 {
		all, err = limits.Limit(context.Background(), k.policy.name, k.name(), client.Cost(r.cost))
		each = []client.Result{all}
	} else {
		var requests []client.Request
		for _, k := range r.keys {
			requests = append(requests, client.For(k.policy.name, k.name(), client.Cost(r.cost)))
		}
		all, each, err = limits.LimitAll(context.Background(), requests...)
	}
	after := limits.Stats()
	r.ownMode = after.Undecided > before.Undecided
	switch {
	case after.Unknown > before.Unknown:
		r.effect = harness.Unknown
	case errors.Is(err, client.ErrUnavailable):
		r.effect = harness.NotApplied
	}
	if err != nil {
		return err
	}
	r.allowed, r.fromLoan = all.Allowed, all.Local
	for _, result := range each {
		r.rows = append(r.rows, row{result.Reason, result.Limit, result.Remaining, result.ResetAfter})
	}
	return nil
}
