package shard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

var errOldRelease = errors.New("it runs a release without shards")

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
	case r.Body == nil:
		return errOldRelease
	case resp == nil:
		return nil
	}
	return json.Unmarshal(r.Body, resp)
}

// callLeader sends an RPC to the leader of shard id, or to this cluster's leader if the cluster is unsharded. It
// retries during an election, and gives up once the shard counts as down. resp may be nil.
func (co *Coordinator) callLeader(ctx context.Context, id int, op string, req, resp any) error {
	for {
		c := request{Op: op}
		if s := co.state.Shard(); s != nil {
			c.Set, c.To = s.Set, id
		}
		to := co.leaderOf(id)
		var err error = &rpc.Error{Text: to.Why, NoLead: true}
		if to.Why == "" {
			// Retry only errors with NoLead set. After any other error the call may have run.
			if err = co.callNode(ctx, to.Node, c, req, resp); err == nil || !rpc.ErrorOf(err).NoLead {
				return err
			}
		} else if to.whyNamesShard {
			err = downError{err, id}
		}
		co.peers.triggerPoll(id)
		if to.Down || !sleep(ctx, retryDelay) {
			return err
		}
	}
}

// leaderOf returns the leader of shard id, or this cluster's leader if the cluster is unsharded.
func (co *Coordinator) leaderOf(id int) Leader {
	if s := co.state.Shard(); s != nil && s.ID != id {
		return co.peers.leaderOf(id)
	}
	return co.host.Leader()
}

// callFirstShard passes an operator's command to the leader of the first shard.
func (co *Coordinator) callFirstShard(op string, req, resp any) error {
	switch level := co.state.Level(); {
	case co.host.Peers() == nil:
		return rpc.Errorf("shards reach each other through their Raft ports, and this node has none: start it with --raft-addr")
	case !co.host.Ready():
		return rpc.ErrNotReady
	case level > 0 && level < store.ShardsLevel:
		return rpc.Errorf("this cluster writes format level %d, and shards need %d: upgrade all its nodes first; RAFT SERVER LIST shows their versions", level, store.ShardsLevel)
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
