package shard

import (
	"context"
	"encoding/json"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// request is the envelope of a call between shards.
type request struct {
	Op   string          `json:"op"`
	Set  string          `json:"set,omitempty"` // deployment ID of the intended recipient, shard To; if empty, any cluster may serve the call
	To   int             `json:"to,omitempty"`
	Body json.RawMessage `json:"body,omitempty"`
}

// Response is the envelope of the response to a call.
type Response struct {
	Error *rpc.Error      `json:"error,omitempty"`
	Body  json.RawMessage `json:"body,omitempty"`
}

// opFunc handles an RPC. All operations except opReport and opFetch require the leader.
type opFunc func(co *Coordinator, ctx context.Context, body []byte) (any, error)

// RPC names. They are part of the node protocol.
const (
	opReport    = "report"
	opCheck     = "check"
	opAdopt     = "adopt"
	opCopy      = "copy"
	opClaim     = "claim"
	opCatalog   = "catalog"
	opPull      = "pull"
	opDeliver   = "deliver"
	opAdd       = "add"
	opRebalance = "rebalance"
	opStop      = "stop"
)

func opByName(name string) opFunc {
	switch name {
	case opReport:
		return newOpHandler((*Coordinator).serveReport)
	case opCheck:
		return newOpHandler((*Coordinator).servePreflight)
	case opAdopt:
		return newOpHandler((*Coordinator).serveBecomeShard)
	case opCopy:
		return newOpHandler((*Coordinator).serveCopySlots)
	case opClaim:
		return newOpHandler((*Coordinator).serveClaimSlots)
	case opCatalog:
		return newOpHandler((*Coordinator).serveCatalog)
	case opPull:
		return newOpHandler((*Coordinator).servePullCatalog)
	case opDeliver:
		return newOpHandler((*Coordinator).serveDeliverCatalog)
	case opAdd:
		return newOpHandler((*Coordinator).serveAddShard)
	case opRebalance:
		return newOpHandler((*Coordinator).serveRebalance)
	case opStop:
		return newOpHandler((*Coordinator).serveStopRebalance)
	case opHold:
		return newOpHandler((*Coordinator).servePauseMoves)
	case opExport:
		return newOpHandler((*Coordinator).serveExportSnapshot)
	case opFetch:
		return newOpHandler((*Coordinator).serveFetchSnapshot)
	}
	return nil
}

// none is an empty request or response body.
type none struct{}

func newOpHandler[Q, A any](f func(*Coordinator, context.Context, Q) (A, error)) opFunc {
	return func(co *Coordinator, ctx context.Context, body []byte) (resp any, err error) {
		err = rpc.Decode(body, func(q Q) (err error) {
			resp, err = f(co, ctx, q)
			return err
		})
		return resp, err
	}
}

// Serve serves a call from a node of any shard. The caller sends the result as JSON.
func (co *Coordinator) Serve(ctx context.Context, payload []byte) (r Response) {
	err := rpc.Decode(payload, func(c request) error {
		serve, s := opByName(c.Op), co.state.Shard()
		if c.Set != "" && s == nil {
			co.markWiped(c.To)
		}
		switch {
		case serve == nil:
			return rpc.Errorf("node %s does not know the call %q: do all nodes run the same version?", co.cfg.Self.Name(), c.Op)
		case !co.host.Ready():
			return rpc.ErrNotReady
		case c.Set != "" && (s == nil || s.Set != c.Set || s.ID != c.To):
			return co.wrongShardError()
		case c.Op != opReport && c.Op != opFetch && co.host.Term() == 0:
			return rpc.ErrNoLeader
		}
		resp, err := serve(co, ctx, c.Body)
		if err == nil {
			r.Body, err = json.Marshal(resp)
		}
		return err
	})
	if err != nil {
		r.Error = rpc.ErrorOf(err)
	}
	return r
}
