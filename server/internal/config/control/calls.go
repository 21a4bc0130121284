package control

import (
	"context"
	"encoding/json"
	"time"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// request is a call between nodes. Exactly one field is set. The JSON encodings of request and response are part of
// the node protocol.
type request struct {
	// For the leader of the first shard.
	Report  *nodeReport `json:"report,omitempty"`
	Change  *Change     `json:"change,omitempty"`
	History bool        `json:"history,omitempty"`
	Get     *uint64     `json:"get,omitempty"`

	// For any node.
	Fetch *documentKey `json:"fetch,omitempty"`
	Await uint64       `json:"await,omitempty"` // respond once this revision is enforced
	Room  bool         `json:"room,omitempty"`  // asks for the available memory
}

type response struct {
	Served bool   `json:"served"` // always true; callers reject a reply without it
	Error  *Error `json:"error,omitempty"`

	Stored    *reportAck               `json:"stored,omitempty"`
	Result    *Result                  `json:"result,omitempty"`
	Revisions []revision.Revision      `json:"revisions,omitempty"`
	Packed    map[revision.Kind][]byte `json:"packed,omitempty"`
	Omitted   string                   `json:"omitted,omitempty"` // the omitted policies of the revision for Get: see revision.EncodePolicies
	Hashed    []string                 `json:"hashed,omitempty"`  // for Get: see Content
	Room      *int64                   `json:"room,omitempty"`    // bytes of memory available for parsing
}

// Serve handles a call from another node, and returns the encoded response.
func (c *Controller) Serve(ctx context.Context, payload []byte) []byte {
	var q request
	var r response
	err := json.Unmarshal(payload, &q)
	if err == nil {
		r, err = c.serveRequest(ctx, &q)
	}
	r.Served, r.Error = true, toError(err)
	b, _ := json.Marshal(r) // cannot fail: all field types are encodable
	return b
}

func (c *Controller) serveRequest(ctx context.Context, q *request) (r response, err error) {
	switch {
	case q.Report != nil:
		r.Stored, err = c.adoptReportedFiles(ctx, q.Report)
	case q.Change != nil:
		r.Result, err = c.serveChange(ctx, q.Change)
	case q.History:
		r.Revisions, err = c.serveHistory(ctx)
	case q.Get != nil:
		return c.serveGet(ctx, *q.Get)
	case q.Fetch != nil:
		r.Packed = c.serveFetch(*q.Fetch)
	case q.Await > 0:
		err = c.waitForLocalRevision(ctx, q.Await)
	case q.Room:
		r.Room = new(max(memlimit.Serving(), memlimit.Small))
	default:
		err = errUpgrading
	}
	return r, err
}

// callNode runs a request on a node, which may be this one.
func (c *Controller) callNode(ctx context.Context, m members, to string, q *request) (r response, err error) {
	if to == m.self {
		return c.serveRequest(ctx, q)
	}
	payload, _ := json.Marshal(q)
	reply, sent, err := c.o.Cluster.Call(ctx, m.byID[to].ClusterNode, payload)
	switch {
	case err != nil && sent && q.Change != nil && !q.Change.DryRun:
		return r, &Error{Unclear, "the leader has not responded, so the change may or may not have been made (check stint config history): " + err.Error()}
	case err != nil:
		return r, errNoLeader
	case json.Unmarshal(reply, &r) != nil || !r.Served:
		return r, errUpgrading
	case r.Error != nil:
		return r, r.Error
	}
	return r, nil
}

const (
	// electionWait is how long a command waits for a leader.
	electionWait = 3 * time.Second
	electionPoll = 20 * time.Millisecond
)

// callLeader runs a request on the leader of the first shard. While no leader is available, it retries for up to
// electionWait.
func (c *Controller) callLeader(ctx context.Context, q *request) (r response, err error) {
	if q.Change != nil && c.o.Excluded != nil {
		if reason := c.o.Excluded(); reason != "" { // a cluster that is waiting to become a shard would lose the change when it joins
			return r, &Error{Unavailable, reason}
		}
	}
	for end := time.Now().Add(electionWait); ; {
		err = errNoLeader
		if m := c.members(); m.leader != "" {
			r, err = c.callNode(ctx, m, m.leader, q)
		}
		if !hasCode(err, Unavailable) || time.Now().After(end) || !sleep(ctx, electionPoll) {
			return r, err
		}
	}
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
