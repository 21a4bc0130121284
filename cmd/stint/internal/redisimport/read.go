package redisimport

import (
	"errors"
	"slices"

	"github.com/stint-dev/stint/cmd/stint/internal/respclient"
	"github.com/stint-dev/stint/server/resp"
)

const (
	// Strings shorter than shortString bytes are read without STRLEN, which saves one of four commands for each
	// counter.
	shortString = 256

	// Values with more than maxElements elements, or that take more than maxSourceBytes in the source, are skipped.
	// In Redis, a value takes up to four times the size of its elements.
	maxElements    = 100_000
	maxSourceBytes = 16 << 20
	// maxValueBytes leaves a margin below the 4 MiB that a cluster commits at once.
	maxValueBytes = 3 << 20

	batchBytes   = 1 << 20 // a batch is closed once its values reach this size
	readAttempts = 3       // max reads of a key that keeps changing its type or TTL between two commands
)

// sourceReader fetches the values of one database of one node. It sends no command that writes.
type sourceReader struct {
	*importer
	c     *conn // separate from the SCAN connection, because a cursor may not survive a reconnect
	addr  string
	db    int
	emit  func(*batch) error
	retry []*entry // keys to read again, because they changed while being read

	onlyStrings bool // the last SCAN page contained only strings
}

// reconnect replaces the connection. The new connection limits the size of replies, because a value may be larger
// than measured, or may not have been measured at all.
func (r *sourceReader) reconnect() error {
	c, err := r.source.connectDatabase(r.addr, r.db)
	if err != nil {
		return err
	}
	r.disconnect()
	r.c, c.MaxReceived = c, maxSourceBytes
	return nil
}

func (r *sourceReader) disconnect() {
	if r.c != nil {
		r.c.close()
	}
}

// readKeys reads the values of the entries and passes them to emit. Keys that it skips are recorded in the report,
// with the reason.
func (r *sourceReader) readKeys(entries []*entry) (err error) {
	if r.onlyStrings {
		if entries, err = r.readAsStrings(entries); err != nil {
			return err
		}
	}
	for i := 0; i < readAttempts && len(entries) > 0; i++ {
		r.onlyStrings = true
		if entries, err = r.filterByReply(entries, func(e *entry) { r.c.Queue("TYPE", e.key) }, r.recordType); err != nil {
			return err
		}
		if entries, err = r.readByType(entries); err != nil {
			return err
		}
	}
	for _, e := range entries {
		r.results.recordSkipped(r.db, e.key, unreadable, "the key kept changing while it was read")
	}
	return nil
}

// readAsStrings reads the entries as strings without sending TYPE, and returns the entries that must be read again.
// If all keys are counters, that saves the source a third of the commands. It is used only after a SCAN page that
// held nothing but strings, to avoid filling the source's error statistics with WRONGTYPE.
func (r *sourceReader) readAsStrings(entries []*entry) ([]*entry, error) {
	for _, e := range entries {
		e.kind = stringKind
	}
	return r.readByType(entries)
}

// readByType reads and emits each entry according to e.kind. It returns the entries that must be read again,
// because they have another type or have gained a TTL.
func (r *sourceReader) readByType(entries []*entry) (again []*entry, err error) {
	r.retry = nil
	var short, others []*entry
	for _, e := range entries {
		if e.kind == stringKind {
			short = append(short, e)
		} else {
			others = append(others, e)
		}
	}
	short, rejected, err := r.fetchValuesAndTTLs(short, func(e *entry) { r.c.Queue("GETRANGE", e.key, "0", formatInt(shortString-1)) })
	if err != nil {
		return nil, err
	}
	others = append(others, rejected...) // retry these with GET, because the source may lack GETRANGE
	short = slices.DeleteFunc(short, func(e *entry) bool {
		needsGet := len(e.elements[0]) >= shortString || e.elements[0] == "" // GETRANGE also returns "" for a key that is gone
		if needsGet {
			others = append(others, e)
		}
		return needsGet
	})
	if err := r.emitBatch(short); err != nil {
		return nil, err
	}
	if others, err = r.dropOversized(others); err != nil {
		return nil, err
	}
	for len(others) > 0 {
		n := 0
		for bytes := 0; n < len(others) && bytes < batchBytes; n++ {
			bytes += others[n].bytes
		}
		if err := r.readFullValues(others[:n]); err != nil {
			return nil, err
		}
		others = others[n:]
	}
	return r.retry, nil
}

// filterByReply sends one command for each entry, and returns the entries for which the command succeeds and keep
// returns true.
func (r *sourceReader) filterByReply(entries []*entry, queue func(*entry), keep func(*entry, resp.Reply) bool) (kept []*entry, err error) {
	for _, e := range entries {
		queue(e)
	}
	replies, err := r.c.flush()
	if err != nil {
		return nil, err
	}
	kept = make([]*entry, 0, len(entries))
	for i, e := range entries {
		if r.checkReply(e, replies[i]) && keep(e, replies[i]) {
			kept = append(kept, e)
		}
	}
	return kept, nil
}

// checkReply reports whether the command for e succeeded. After WRONGTYPE it queues the key to be read again, and
// after any other error it records the key as skipped.
func (r *sourceReader) checkReply(e *entry, reply resp.Reply) bool {
	if errorCode(reply) == "WRONGTYPE" {
		r.retry = append(r.retry, e)
	} else if reply.Kind == '-' {
		r.results.recordSkipped(r.db, e.key, unreadable, reply.Text)
	}
	return reply.Kind != '-'
}

func (r *sourceReader) recordType(e *entry, name resp.Reply) bool {
	e.kind = kinds[name.Text]
	switch {
	case name.Text == "none":
		r.results.recordExpired()
	case e.kind == nil:
		r.results.recordSkipped(r.db, e.key, otherType, name.Text)
	}
	r.onlyStrings = r.onlyStrings && (e.kind == stringKind || name.Text == "none")
	return e.kind != nil
}

// readFullValues reads values in one pipeline, or one by one if they turn out to be too large for that.
func (r *sourceReader) readFullValues(entries []*entry) error {
	found, rejected, err := r.fetchValuesAndTTLs(entries, func(e *entry) { r.c.QueueWithTail(e.kind.args, e.kind.read, e.key) })
	if errors.Is(err, respclient.ErrOversized) {
		return r.readOneByOne(entries)
	}
	for _, e := range rejected {
		r.results.recordSkipped(r.db, e.key, unreadable, e.failure)
	}
	if err == nil && r.source.fieldTTL {
		found, err = r.dropHashesWithFieldTTLs(found)
	}
	if err != nil {
		return err
	}
	return r.emitBatch(found)
}

// readOneByOne handles a pipeline whose replies were too large. It reads each entry separately, and skips those
// that are too large on their own.
func (r *sourceReader) readOneByOne(entries []*entry) error {
	if err := r.reconnect(); err != nil {
		return err
	}
	if len(entries) == 1 {
		r.results.recordSkipped(r.db, entries[0].key, tooLarge, "")
		return nil
	}
	for one := range slices.Chunk(entries, 1) {
		if err := r.readFullValues(one); err != nil {
			return err
		}
	}
	return nil
}

// dropHashesWithFieldTTLs removes hashes whose fields expire. In stint the fields would never expire, and could
// deny requests forever.
func (r *sourceReader) dropHashesWithFieldTTLs(entries []*entry) (kept []*entry, err error) {
	for _, e := range entries {
		if e.kind == hashKind {
			var fields []string
			for pair := range slices.Chunk(e.elements, 2) {
				fields = append(fields, pair[0])
			}
			r.c.QueueWithTail(fields, "HPTTL", e.key, "FIELDS", formatInt(len(fields)))
		}
	}
	replies, err := r.c.flush()
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.kind == hashKind {
			ttls := replies[0]
			replies = replies[1:]
			switch {
			// Treat any ERR as "HPTTL is unsupported", because proxies word that error in many ways. After NOPERM
			// the key is skipped instead, because its fields may have TTLs.
			case errorCode(ttls) == "ERR":
				r.source.fieldTTL = false
			case !r.checkReply(e, ttls):
				continue
			case slices.ContainsFunc(ttls.Items, func(ttl resp.Reply) bool { return parseIntOrZero(ttl.Text) >= 0 }):
				r.results.recordSkipped(r.db, e.key, fieldTTLs, "")
				continue
			}
		}
		kept = append(kept, e)
	}
	return kept, nil
}

// emitBatch emits the entries that are within stint's size limits. It moves the values into copies of the entries,
// so that the SCAN page does not keep them in memory.
func (r *sourceReader) emitBatch(entries []*entry) error {
	copies := make([]entry, len(entries))
	b := &batch{db: r.db, entries: make([]*entry, 0, len(entries))}
	for i, e := range entries {
		copies[i], e.elements = *e, nil
		bytes, longest := copies[i].size()
		if bytes > maxValueBytes || longest > r.target.maxArgument || len(copies[i].elements) > 2*maxElements {
			r.results.recordSkipped(r.db, e.key, tooLarge, "")
		} else {
			b.entries = append(b.entries, &copies[i])
		}
	}
	if len(b.entries) == 0 {
		return nil
	}
	return r.emit(b)
}
