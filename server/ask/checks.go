package ask

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/checkargs"
	"github.com/stint-dev/stint/server/internal/checkerr"
	"github.com/stint-dev/stint/server/internal/frame"
	"github.com/stint-dev/stint/server/internal/verdict"
	"github.com/stint-dev/stint/server/resp"
)

var limitAllName, idWord, ttlWord, maxWaitWord = []byte("LIMITALL"), []byte("ID"), []byte("TTL"), []byte("MAXWAIT")

// checks is the memory of AskChecks.
type checks struct {
	requests []store.Request // as the store gets them
	words    [][]byte
	replies  []byte // of the store

	limits   []Limit // of the CHECK that is being rendered
	decision answer.Decision
	headers  []string
	tx       engine.Tx
}

var checksPool = sync.Pool{New: func() any { return new(checks) }}

// AskChecks is Ask for a batch that may have CHECK commands, which checkargs.Split must accept. Each is decided as a
// LIMITALL in the same batch, so a pipeline shares one commit.
func (a *Asker) AskChecks(b *Batch) store.Outcome {
	c := checksPool.Get().(*checks)
	sent, start, limitAll := b.Requests, len(b.Out), a.Table.Named(limitAllName).Index()
	c.requests = append(c.requests[:0], sent...)
	for i := range c.requests {
		if r := &c.requests[i]; a.Table.All[r.Cmd].Name == "check" {
			r.Cmd, r.Args = limitAll, c.limitAll(r.Args)
		}
	}
	b.Requests = c.requests
	outcome := a.Ask(b)
	b.Requests = sent[:len(b.Requests)]

	c.replies = append(c.replies[:0], b.Out[start:]...)
	rest, w := c.replies, resp.Writer{B: b.Out[:start]}
	for i := range b.Requests {
		r, reply := &b.Requests[i], rest
		if i < len(b.Requests)-1 { // the last reply is truncated if it is too large
			reply = rest[:frame.Size(rest)]
		}
		rest, w.Proto = rest[len(reply):], r.Proto
		if r.Cmd == c.requests[i].Cmd {
			w.B = append(w.B, reply...)
		} else {
			a.render(c, &w, r, reply)
		}
	}
	b.Out = w.B
	c.free()
	return outcome
}

// free returns the memory to the pool, without anything that belongs to a client.
func (c *checks) free() {
	if cap(c.replies) > 4*store.ReplyBytes {
		return
	}
	clear(c.requests)
	clear(c.words)
	clear(c.limits[:cap(c.limits)])
	c.words = c.words[:0]
	checksPool.Put(c)
}

// limitAll returns the words of the LIMITALL that decides a CHECK.
func (c *checks) limitAll(check [][]byte) [][]byte {
	args, _ := checkargs.Split(check)
	first := len(c.words) // earlier words stay where they are, even if the memory has to grow
	c.words = append(c.words, limitAllName)
	for l := range slices.Chunk(args.Limits, 3) {
		c.words = append(c.words, l...)
		c.option(idWord, args.ID)
	}
	c.option(maxWaitWord, args.MaxWait)
	c.option(ttlWord, args.TTL)
	return slices.Clip(c.words[first:])
}

func (c *checks) option(name, value []byte) {
	if value != nil {
		c.words = append(c.words, name, value)
	}
}

// render writes the reply to a CHECK, given that to its LIMITALL.
func (a *Asker) render(c *checks, w *resp.Writer, r *store.Request, reply []byte) {
	if bytes.HasPrefix(reply, []byte("*2\r\n+")) { // see Batch.Fallback
		head := len("*2\r\n") + frame.Size(reply[len("*2\r\n"):])
		w.B, reply = append(w.B, reply[:head]...), reply[head:]
	}
	args, _ := checkargs.Split(r.Args)
	c.limits = c.limits[:0]
	for l := range slices.Chunk(args.Limits, 3) {
		cost, _ := limit.ParseUnits(l[2])
		c.limits = append(c.limits, Limit{Policy: l[0], Key: l[1], Cost: cost, db: r.DB})
	}
	d, from := &c.decision, replies{rest: reply}
	d.Limits = slices.Grow(d.Limits[:0], len(c.limits))[:len(c.limits)]
	a.State.BeginInto(&c.tx, 0)
	c.tx.Select(r.DB)
	rows, err := a.readTogether(d, &from, &c.tx, c.limits)
	c.tx.End()
	switch {
	case err == nil:
		a.respond(c, w, d, "")
		w.B = append(w.B, rows...)
	case IsFull(err) && a.FailMode(c.limits) != policy.FailError && a.despiteFull(c, w, &args):
	case reply[0] == '-':
		w.B = append(w.B, reply...)
	default:
		w.Error("ERR " + err.Error())
	}
}

// respond writes the reply to a CHECK up to its rows.
func (a *Asker) respond(c *checks, w *resp.Writer, d *answer.Decision, code checkerr.Code) {
	c.headers = c.headers[:0]
	add := func(name, value string) { c.headers = append(c.headers, name, value) }
	a.Fields.Each(d, time.Now(), add)
	verdict.Headers(d, add)
	w.Array(5)
	w.Int(int64(d.Status()))
	w.Array(len(c.headers))
	for _, text := range c.headers {
		w.BulkString(text)
	}
	if d.Allowed {
		delay, _ := d.Delay()
		w.BulkString("")
		w.Int(max(delay, d.Wait).Milliseconds()) // Wait has it even if this node does not know the policy yet
		return
	}
	body := verdict.NewBody(d, code)
	w.Bulk(body.Problem(d))
	w.Int(verdict.Millis(d.Wait))
}

// despiteFull decides a CHECK again that got no memory, and reports whether it has replied. LIMITALL knows nothing of
// --fail, and after its error a middleware that fails open would enforce none of the request's limits.
func (a *Asker) despiteFull(c *checks, w *resp.Writer, args *checkargs.Args) bool {
	d, _, cause := a.Check(c.limits, Terms{ID: string(args.ID), TTL: string(args.TTL), MaxWait: string(args.MaxWait)})
	var code checkerr.Code
	if e, ok := errors.AsType[*Error](cause); ok && !e.Down {
		return false
	} else if ok {
		code = e.Code()
	}
	a.Errors.Request(a.Errors.Log, cause, "resp", "")
	a.respond(c, w, &d, code)
	w.Array(len(d.Limits))
	for i, l := range d.Limits {
		leases, allowed := a.limitOf(&c.limits[i]).Kind == limit.KindLeases, int64(0)
		if l.Allowed {
			allowed = 1
		}
		if leases {
			w.Array(8)
		} else {
			w.Array(7)
		}
		w.Bulk(c.limits[i].Policy)
		for _, n := range [...]int64{allowed, l.Quota, l.Remaining, verdict.Millis(l.Wait), verdict.Millis(l.Reset)} {
			w.Int(n)
		}
		w.Simple(l.Reason)
		if leases && d.Allowed && l.Reason == "ok" && c.limits[i].Cost > 0 {
			w.Bulk(args.ID)
		} else if leases {
			w.Null()
		}
	}
	return true
}
