package shard

import (
	"context"
	"encoding/json"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// request is the envelope of a call between shards.
type request struct {
	Op   string          `json:"op"`
	Set  string          `json:"set,omitempty"` // with To, the shard that is meant; empty: whichever cluster is there
	To   int             `json:"to,omitempty"`
	Body json.RawMessage `json:"body,omitempty"`
}

// Response is the envelope of the response to a call. It has neither field if the node is older than version 4 of the protocol.
type Response struct {
	Error *rpc.Error      `json:"error,omitempty"`
	Body  json.RawMessage `json:"body,omitempty"`
}

// opFunc serves a call. All but opReport and opFetch run on a leader.
type opFunc func(co *Coordinator, ctx context.Context, body []byte) (any, error)

// The names are part of the node protocol.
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
		return handler((*Coordinator).serveReport)
	case opCheck:
		return handler((*Coordinator).serveCheck)
	case opAdopt:
		return handler((*Coordinator).serveAdopt)
	case opCopy:
		return handler((*Coordinator).serveCopy)
	case opClaim:
		return handler((*Coordinator).serveClaim)
	case opCatalog:
		return handler((*Coordinator).serveCatalog)
	case opPull:
		return handler((*Coordinator).servePull)
	case opDeliver:
		return handler((*Coordinator).serveDeliver)
	case opAdd:
		return handler((*Coordinator).serveAdd)
	case opRebalance:
		return handler((*Coordinator).serveRebalance)
	case opStop:
		return handler((*Coordinator).serveStop)
	case opHold:
		return handler((*Coordinator).serveHold)
	case opExport:
		return handler((*Coordinator).serveExport)
	case opFetch:
		return handler((*Coordinator).serveFetch)
	}
	return nil
}

// none is the request or response of a call that has none.
type none struct{}

func handler[Q, A any](f func(*Coordinator, context.Context, Q) (A, error)) opFunc {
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
			co.noteExpected(c.To)
		}
		switch {
		case serve == nil:
			return rpc.Errorf("node %s does not know the call %q: do all nodes run the same version?", co.cfg.Self.Name(), c.Op)
		case !co.host.Ready():
			return rpc.ErrNotReady
		case c.Set != "" && (s == nil || s.Set != c.Set || s.ID != c.To):
			return co.wrongShard()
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
