package shard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// callNode sends an RPC to a node of any cluster. If node has no address, the call is served locally.
func (co *Coordinator) callNode(ctx context.Context, node state.Server, c request, req, resp any) (err error) {
	c.Body, err = json.Marshal(req)
	if err != nil {
		return err
	}
	payload, err := json.Marshal(c)
	if err != nil {
		return err
	}
	var r Response
	if node.Addr == "" {
		r = co.Serve(ctx, payload)
	} else if reply, err := co.host.Peers().Call(ctx, node.Addr, node.ID, rpc.KindShard, payload); err != nil {
		sent := !errors.Is(err, port.ErrNotSent)
		return &rpc.Error{Text: fmt.Sprintf("%s does not answer: %v", node.Addr, err), NoLead: !sent, Unclear: sent}
	} else if err := json.Unmarshal(reply, &r); err != nil {
		return fmt.Errorf("the reply from %s cannot be decoded: %w", node.Addr, err)
	}
	switch {
	case r.Error != nil:
		return r.Error
	case resp == nil:
		return nil
	}
	return json.Unmarshal(r.Body, resp)
}

// callLeader sends an RPC to the leader of shard id, or to this cluster's leader if the cluster is unsharded. It
// retries during an election, and gives up once the shard counts as down. resp may be nil.
func (co *Coordinator) callLeader(ctx context.Context, id int, op string, req, resp any) error {
	for {
		to := co.leaderOf(id)
		err := co.callLeaderOnce(ctx, id, to, op, req, resp)
		if !isRetryable(err) || to.Down || !sleep(ctx, retryDelay) {
			return err
		}
	}
}

// transferWithLeader is callLeader for a transfer: an RPC whose duration depends on the amount of data. ctx should
// have no deadline, because a retry would send the same data and time out again. The port ends a call whose peer
// goes silent. A leader that cannot commit loses its leadership, which also ends the call.
//
// Only the retries are limited. They go on even if the shard counts as down, as it does just after a slow commit of
// the previous part.
func (co *Coordinator) transferWithLeader(ctx context.Context, id int, op string, req, resp any) error {
	for end := time.Now().Add(co.cfg.DownAfter); ; {
		err := co.callUntilLeaderChanges(ctx, id, op, req, resp)
		if !isRetryable(err) || time.Now().After(end) || !sleep(ctx, retryDelay) {
			return err
		}
	}
}

// callUntilLeaderChanges is callLeaderOnce, but stops waiting once the polls name another leader. A deposed leader
// may never reply although its port still sends heartbeats.
func (co *Coordinator) callUntilLeaderChanges(ctx context.Context, id int, op string, req, resp any) error {
	to := co.leaderOf(id)
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for sleep(ctx, co.pollInterval()) {
			current := co.leaderOf(id)
			if current.Why == "" && current.Node.ID != to.Node.ID {
				cancel(rpc.Errorf("the shard's leader has changed"))
			}
		}
	})
	err := co.callLeaderOnce(ctx, id, to, op, req, resp)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// callLeaderOnce sends an RPC to the known leader of shard id. If no leader has run the call, it triggers a poll.
func (co *Coordinator) callLeaderOnce(ctx context.Context, id int, to Leader, op string, req, resp any) error {
	c := request{Op: op}
	if s := co.state.Shard(); s != nil {
		c.Set, c.To = s.Set, id
	}
	var err error = &rpc.Error{Text: to.Why, NoLead: true}
	if to.Why == "" {
		err = co.callNode(ctx, to.Node, c, req, resp)
	} else if to.whyNamesShard {
		err = downError{err, id}
	}
	if isRetryable(err) {
		co.peers.triggerPoll(id)
	}
	return err
}

// isRetryable reports whether err has NoLead set. After any other error the call may have run.
func isRetryable(err error) bool { return err != nil && rpc.ErrorOf(err).NoLead }

// leaderOf returns the leader of shard id, or this cluster's leader if the cluster is unsharded.
func (co *Coordinator) leaderOf(id int) Leader {
	if s := co.state.Shard(); s != nil && s.ID != id {
		return co.peers.leaderOf(id)
	}
	return co.host.Leader()
}

// callFirstShard passes an operator's command to the leader of the first shard.
func (co *Coordinator) callFirstShard(op string, req, resp any) error {
	switch {
	case co.host.Peers() == nil:
		return rpc.Errorf("shards reach each other through their Raft ports, and this node has none: start it with --raft-addr")
	case !co.host.Ready():
		return rpc.ErrNotReady
	}
	ctx, cancel := context.WithTimeout(co.ctx, rpc.Timeout)
	defer cancel()
	return co.callLeader(ctx, store.FirstShard, op, req, resp)
}

// downError reports that another shard has no known leader. Its text already includes the shard ID.
type downError struct {
	error
	shard int
}

func (e downError) Unwrap() error { return e.error }

// forEachShard calls f for all members concurrently, and returns the first error, labelled with the shard ID.
func forEachShard(members []state.ShardMember, f func(i, id int) error) error {
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			if err := f(i, m.ID); err != nil {
				if down, ok := errors.AsType[downError](err); !ok || down.shard != m.ID {
					err = fmt.Errorf("shard %d: %w", m.ID, err)
				}
				errs[i] = rpc.Errorf("%v", err) // drops the retry flags of err, because this node was reached and may have acted
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}
