package redisimport

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

const (
	// Strings below shortString are read without asking for their length, which saves a counter one command in four.
	shortString = 256

	// A value beyond maxElements or maxSourceBytes is not read. Redis needs up to four times the memory of the words.
	maxElements    = 100_000
	maxSourceBytes = 16 << 20
	// maxValueBytes leaves a margin below the 4 MiB that a cluster commits at once.
	maxValueBytes = 3 << 20

	batchBytes      = 1 << 20 // a batch ends with the value that reaches this
	transactionKeys = 100     // Redis serves nobody else during a transaction
	readAttempts    = 3       // for a key that changes its type between two commands
)

// reader fetches the values of one database of one node. It sends no command that writes.
type reader struct {
	*importer
	c     *conn
	db    int
	emit  func(*batch) error
	again []*entry // they have another type than was thought

	onlyStrings bool // the last page had no other type
}

// read passes the keys to emit, or tallies why it does not.
func (r *reader) read(entries []*entry) (err error) {
	if r.onlyStrings {
		if entries, err = r.readAsStrings(entries); err != nil {
			return err
		}
	}
	for i := 0; i < readAttempts && len(entries) > 0; i++ {
		r.onlyStrings = true
		if entries, err = r.filter(entries, func(e *entry) { r.c.queue("TYPE", e.key) }, r.typed); err != nil {
			return err
		}
		if entries, err = r.readTyped(entries); err != nil {
			return err
		}
	}
	for _, e := range entries {
		r.tally.skip(r.db, e.key, unreadable, "its type keeps changing")
	}
	return nil
}

// readAsStrings saves the source a third of the commands where all keys are counters. It returns the keys that are
// left. Guessing always would fill the source's error statistics with WRONGTYPE.
func (r *reader) readAsStrings(entries []*entry) ([]*entry, error) {
	for _, e := range entries {
		e.kind = stringKind
	}
	return r.readTyped(entries)
}

// readTyped returns the keys that are not of their kind.
func (r *reader) readTyped(entries []*entry) (again []*entry, err error) {
	r.again = nil
	var short, others []*entry
	for _, e := range entries {
		if e.kind == stringKind {
			short = append(short, e)
		} else {
			others = append(others, e)
		}
	}
	if short, err = r.fetch(short, func(e *entry) { r.c.queue("GETRANGE", e.key, "0", decimal(shortString-1)) }); err != nil {
		return nil, err
	}
	short = slices.DeleteFunc(short, func(e *entry) bool {
		cut := len(e.words[0]) >= shortString
		if cut {
			others = append(others, e)
		}
		return cut
	})
	if err := r.deliver(short); err != nil {
		return nil, err
	}
	if others, err = r.measure(others); err != nil {
		return nil, err
	}
	for len(others) > 0 {
		n := 0
		for bytes := 0; n < len(others) && bytes < batchBytes; n++ {
			bytes += others[n].bytes
		}
		if err := r.readWhole(others[:n]); err != nil {
			return nil, err
		}
		others = others[n:]
	}
	return r.again, nil
}

// filter sends a command for each key, and returns those for whose reply keep is true.
func (r *reader) filter(entries []*entry, queue func(*entry), keep func(*entry, resp.Reply) bool) (kept []*entry, err error) {
	for _, e := range entries {
		queue(e)
	}
	replies, err := r.c.flush()
	if err != nil {
		return nil, err
	}
	kept = make([]*entry, 0, len(entries))
	for i, e := range entries {
		if r.succeeded(e, replies[i]) && keep(e, replies[i]) {
			kept = append(kept, e)
		}
	}
	return kept, nil
}

// succeeded reports whether a reply is no error. Otherwise the key is read again, or tallied.
func (r *reader) succeeded(e *entry, reply resp.Reply) bool {
	if code(reply) == "WRONGTYPE" {
		r.again = append(r.again, e)
	} else if reply.Kind == '-' {
		r.tally.skip(r.db, e.key, unreadable, reply.Text)
	}
	return reply.Kind != '-'
}

func (r *reader) typed(e *entry, name resp.Reply) bool {
	e.kind = kinds[name.Text]
	switch {
	case name.Text == "none":
		r.tally.vanished()
	case e.kind == nil:
		r.tally.skip(r.db, e.key, otherType, name.Text)
	}
	r.onlyStrings = r.onlyStrings && (e.kind == stringKind || name.Text == "none")
	return e.kind != nil
}

// measure returns the keys that are small enough to be read. Elements are counted first, because MEMORY USAGE visits
// each of them.
func (r *reader) measure(entries []*entry) ([]*entry, error) {
	within := func(e *entry, n int64, most int) bool {
		e.bytes = int(n)
		if n > int64(most) {
			r.tally.skip(r.db, e.key, tooLarge, "")
		}
		return n <= int64(most)
	}
	entries, err := r.filter(entries, func(e *entry) { r.c.queue(e.kind.length, e.key) }, func(e *entry, length resp.Reply) bool {
		if e.kind == stringKind {
			return within(e, number(length.Text), min(r.target.maxArgument, maxValueBytes))
		}
		return within(e, number(length.Text), maxElements)
	})
	if err != nil {
		return nil, err
	}
	return r.filter(entries, func(e *entry) { r.c.queue("MEMORY", "USAGE", e.key, "SAMPLES", "0") }, func(e *entry, bytes resp.Reply) bool {
		return within(e, number(bytes.Text), maxSourceBytes)
	})
}

func (r *reader) readWhole(entries []*entry) error {
	entries, err := r.fetch(entries, func(e *entry) { r.c.queueWith(e.kind.args, e.kind.read, e.key) })
	if err == nil && r.source.fieldTTL {
		entries, err = r.withoutFieldTTLs(entries)
	}
	if err != nil {
		return err
	}
	return r.deliver(entries)
}

// fetch reads each value in one transaction with its TTL, and returns the keys that still exist.
func (r *reader) fetch(entries []*entry, queue func(*entry)) (found []*entry, err error) {
	perTransaction := transactionKeys
	if r.source.cluster { // it must stay in one slot
		perTransaction = 1
	}
	for group := range slices.Chunk(entries, perTransaction) {
		r.c.queue("MULTI")
		for _, e := range group {
			queue(e)
			r.c.queue("PTTL", e.key)
		}
		r.c.queue("EXEC")
	}
	begin := time.Now()
	replies, err := r.c.flush()
	if err != nil {
		return nil, err
	}
	now := midway(begin)
	found = make([]*entry, 0, len(entries))
	for group := range slices.Chunk(entries, perTransaction) {
		own := replies[:2+2*len(group)]
		results := own[len(own)-1].Items
		replies = replies[len(own):]
		if len(results) != 2*len(group) {
			if err := r.aborted(group, own); err != nil {
				return nil, err
			}
			continue
		}
		for i, e := range group {
			content, ttl := results[2*i], results[2*i+1]
			if !r.succeeded(e, content) || !r.succeeded(e, ttl) {
				continue
			}
			e.value, e.expires = valueOf(e.kind, content), time.Time{}
			ms := number(ttl.Text)
			if ms == -2 || len(e.words) == 0 {
				r.tally.vanished()
				continue
			}
			if ms >= 0 {
				e.expires = now.Add(time.Duration(min(ms, longestTTL.Milliseconds())) * time.Millisecond)
			}
			found = append(found, e)
		}
	}
	return found, nil
}

// aborted handles a transaction that has not run. If the user may not read some of its keys, the others are read again.
func (r *reader) aborted(group []*entry, replies []resp.Reply) error {
	refused := func(reply resp.Reply) bool { return reply.Kind == '-' }
	switch exec := replies[len(replies)-1]; {
	case refused(replies[0]):
		return r.c.refusal(replies[0])
	case !refused(exec):
		return fmt.Errorf("%s: %w", r.c.name, resp.ErrNoRedis)
	case !slices.ContainsFunc(replies[:len(replies)-1], refused):
		return r.c.refusal(exec)
	}
	for i, e := range group {
		if r.succeeded(e, replies[1+2*i]) && r.succeeded(e, replies[2+2*i]) {
			r.again = append(r.again, e)
		}
	}
	return nil
}

// longestTTL keeps an expiry within the range of unix nanoseconds.
const longestTTL = 150 * 365 * 24 * time.Hour

// withoutFieldTTLs leaves out hashes whose fields expire. In stint they would stay, and could deny for ever.
func (r *reader) withoutFieldTTLs(entries []*entry) (kept []*entry, err error) {
	for _, e := range entries {
		if e.kind == hashKind {
			var fields []string
			for pair := range slices.Chunk(e.words, 2) {
				fields = append(fields, pair[0])
			}
			r.c.queueWith(fields, "HPTTL", e.key, "FIELDS", decimal(len(fields)))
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
			case strings.HasPrefix(ttls.Text, "ERR unknown command"):
				r.source.fieldTTL = false
			case !r.succeeded(e, ttls):
				continue
			case slices.ContainsFunc(ttls.Items, func(ttl resp.Reply) bool { return number(ttl.Text) >= 0 }):
				r.tally.skip(r.db, e.key, fieldTTLs, "")
				continue
			}
		}
		kept = append(kept, e)
	}
	return kept, nil
}

// deliver emits copies of the entries that stint can take, so that the page does not keep their values in memory.
func (r *reader) deliver(entries []*entry) error {
	copies := make([]entry, len(entries))
	b := &batch{db: r.db, entries: make([]*entry, 0, len(entries))}
	for i, e := range entries {
		copies[i], e.words = *e, nil
		if bytes, longest := copies[i].size(); bytes > maxValueBytes || longest > r.target.maxArgument {
			r.tally.skip(r.db, e.key, tooLarge, "")
		} else {
			b.entries = append(b.entries, &copies[i])
		}
	}
	if len(b.entries) == 0 {
		return nil
	}
	return r.emit(b)
}
