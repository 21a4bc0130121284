package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/store"
)

// appendBatch encodes the requests of a batch: how many there are, then for each the database, the version of
// the protocol, the number of words, and each word with its length. An additional byte marks it as Atomic, so
// that a leader that does not know such batches refuses it. Another such byte announces Request.Atomic, which
// follows as one byte for each request. level is the format level of the cluster.
func appendBatch(dst []byte, b *store.Batch, level int) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b.Requests)))
	for i := range b.Requests {
		r := &b.Requests[i]
		dst = append(dst, r.DB, r.Proto)
		args := argsWithCaller(r, level)
		dst = binary.AppendUvarint(dst, uint64(len(args)))
		for _, a := range args {
			dst = binary.AppendUvarint(dst, uint64(len(a)))
			dst = append(dst, a...)
		}
	}
	if b.Atomic {
		return append(dst, batchAtomic)
	}
	if b.Prepare {
		return append(dst, batchPrepare)
	}
	if hasAtomic(b) {
		dst = append(dst, batchShared)
		for i := range b.Requests {
			dst = appendBool(dst, b.Requests[i].Atomic)
		}
	}
	return dst
}

// appendRevision begins a batch for another shard with the revision that the sender has, if any: a zero, which is no
// count of requests, and the number. All nodes know policy.RevisionsLevel before any has a revision.
func appendRevision(dst []byte, revision uint64) []byte {
	if revision == 0 {
		return dst
	}
	return binary.AppendUvarint(append(dst, 0), revision)
}

// cutRevision reads what appendRevision wrote.
func cutRevision(payload []byte) (revision uint64, batch []byte) {
	if len(payload) > 0 && payload[0] == 0 {
		if revision, w := binary.Uvarint(payload[1:]); w > 0 {
			return revision, payload[1+w:]
		}
	}
	return 0, payload
}

const (
	batchAtomic  = 1
	batchShared  = 2 // from store.ScriptsLevel on
	batchPrepare = 3 // from store.ShardsLevel on; none of its requests is Atomic
)

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// hasAtomic reports whether a batch has a script or transaction.
func hasAtomic(b *store.Batch) bool {
	return b.Atomic || slices.ContainsFunc(b.Requests, func(r store.Request) bool { return r.Atomic })
}

var errMalformedBatch = errors.New("a forwarded batch cannot be read")

// unknownCommandError refuses a forwarded batch for something that only a later release knows.
func unknownCommandError(what string) error {
	return errors.New(store.CauseUnknownCommand.Reason(" " + what + ": do all nodes run the same version?").String())
}

// parseBatch reads what appendBatch wrote. The words share payload's memory.
func (g *Group) parseBatch(payload []byte) (*store.Batch, error) {
	n, w := binary.Uvarint(payload)
	if w <= 0 || n > uint64(len(payload)) {
		return nil, errMalformedBatch
	}
	payload = payload[w:]
	b := &store.Batch{Requests: make([]store.Request, 0, n)}
	for range n {
		if len(payload) < 2 {
			return nil, errMalformedBatch
		}
		r := store.Request{DB: payload[0], Proto: payload[1]}
		payload = payload[2:]
		argCount, w := binary.Uvarint(payload)
		if w <= 0 || argCount < 1 || argCount > uint64(len(payload)) {
			return nil, errMalformedBatch
		}
		payload = payload[w:]
		r.Args = make([][]byte, 0, argCount)
		for range argCount {
			size, w := binary.Uvarint(payload)
			if w <= 0 || size > uint64(len(payload)-w) {
				return nil, errMalformedBatch
			}
			r.Args = append(r.Args, payload[w:w+int(size):w+int(size)])
			payload = payload[w+int(size):]
		}
		if err := g.extractCaller(&r); err != nil {
			return nil, err
		}
		var ok bool
		if n == 1 && isScriptOp(r.Args) {
			r.Cmd = scriptCmd
		} else {
			r.Cmd, ok = g.cfg.Lookup(r.Args)
			if !ok {
				return nil, unknownCommandError(fmt.Sprintf("%.64q", r.Args[0]))
			}
		}
		b.Requests = append(b.Requests, r)
	}
	switch {
	case len(payload) == 0:
	case len(payload) == 1 && payload[0] == batchAtomic:
		b.Atomic = true
	case len(payload) == 1 && payload[0] == batchPrepare:
		b.Prepare = true
	case len(payload) == 1+len(b.Requests) && payload[0] == batchShared:
		for i, flag := range payload[1:] {
			b.Requests[i].Atomic = flag != 0
		}
	default:
		return nil, errMalformedBatch
	}
	return b, nil
}

// A store.Caller travels as words before those of its request: callerMarker, user, address, and rights, which are empty
// if it has all. An older leader takes them for an unknown command and refuses it, so no request runs without its rights.
const (
	callerMarker   = "ACL"
	callerArgCount = 4
)

// argsWithCaller returns the words that are sent for a request. A caller with all rights is only there for the audit log, so it
// is left out until every node understands it.
func argsWithCaller(r *store.Request, level int) [][]byte {
	c, rights := r.Caller, ""
	switch {
	case c == nil, c.Rights == nil && level < store.CallersLevel:
		return r.Args
	case c.Rights != nil:
		rights = c.Rights.String()
	}
	args := make([][]byte, 0, callerArgCount+len(r.Args))
	return append(append(args, []byte(callerMarker), []byte(c.User), []byte(c.Addr), []byte(rights)), r.Args...)
}

// extractCaller moves the caller of a forwarded request, if it has one, out of its words.
func (g *Group) extractCaller(r *store.Request) (err error) {
	args := r.Args
	if len(args) <= callerArgCount || string(args[0]) != callerMarker || g.cfg.Rights == nil {
		return nil
	}
	r.Caller, r.Args = &store.Caller{User: string(args[1]), Addr: string(args[2])}, args[callerArgCount:]
	if len(args[3]) > 0 {
		r.Caller.Rights, err = g.cfg.Rights(r.Caller.User, string(args[3]))
		if err != nil {
			return unknownCommandError(fmt.Sprintf("%q with these rules (%v)", callerMarker, err))
		}
	}
	return nil
}
