package persist

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// InspectOptions says what Inspect writes besides the summary.
type InspectOptions struct {
	Keys bool // every key with its limit and state, sorted by database and key

	// Revision is optional. Its Describe method formats the configuration revision stored in the attachments, or
	// returns "" to omit it. It is an interface rather than a func, so that InspectOptions stays comparable.
	Revision interface {
		Describe(*policy.Attachments) string
	}
}

// Inspect writes a human-readable description of a state file: when and by which version it was written, what it
// contains, and whether it would load. path is the file or its data directory, and no server may have the file
// open. Inspect needs as much memory as a server with this state. With Keys, it also holds all key names of one
// database, to sort them. On an error, the findings so far have been written to w.
//
// Errors wrap ErrLocked, ErrForeign, ErrDamaged or ErrFormat, or come from the system.
func Inspect(path string, w io.Writer, o InspectOptions) error {
	return fileerr.ForTool(inspect(path, w, o))
}

func inspect(path string, w io.Writer, o InspectOptions) error {
	path, err := resolveStateFile(path)
	if err != nil {
		return err
	}
	r, err := openReader(path, true)
	if err != nil {
		return err
	}
	defer r.Close()
	out := bufio.NewWriter(w)
	err = r.describe(out, o)
	if flushed := out.Flush(); err == nil && flushed != nil {
		err = fmt.Errorf("write: %w", flushed)
	}
	return err
}

// describe writes the output of Inspect. It ignores write errors, because w.Flush reports them.
func (r *StateReader) describe(w *bufio.Writer, o InspectOptions) error {
	h := r.hdr
	line := func(name, format string, args ...any) {
		fmt.Fprintf(w, "%-16s "+format+"\n", append([]any{name + ":"}, args...)...)
	}
	line("file", "%s", r.path)
	line("size", "%d bytes, %d in use", r.size, r.bolt.Used())
	line("format", "%d", h.format)
	line("created", "%s by stint %s", formatTime(h.created), describeVersion(h.createdBy))
	line("last flush", "%s by stint %s, number %d", formatTime(h.saved), describeVersion(h.writtenBy), h.sequence)
	line("latest decision", "%s", formatTime(h.latest))
	line("base", "generation %d, %d chunks, %d bytes", h.base.id, h.base.chunks, h.base.bytes)
	chunks := uint64(0)
	for _, e := range h.deltas {
		chunks += e.chunks
	}
	line("deltas", "%d chunks, %d bytes (eras: %d)", chunks, h.deltaBytes(), len(h.deltas))

	ks, err := engine.New(engine.Options{})
	if err != nil {
		return err
	}
	if err := r.load(engineKeyspace{ks}); err != nil {
		line("verified", "no: it would not load")
		return stateFileError(r.path, err)
	}
	line("format level", "%d", max(r.level, 1))
	switch done, err := r.replayJournal(ks); {
	case err != nil:
		line("verified", "no: its journal would not replay")
		return err
	case done.missing:
		line("journal", "missing or empty, and the last stop was not clean")
	case h.journal.Stream != 0:
		line("journal", "%d records to replay, up to %s; included below", done.records, formatTime(ks.Latest()))
	}
	line("verified", "yes: every checksum and every record")

	tx := ks.Begin(h.latest)
	defer tx.End()
	if o.Revision != nil {
		if text := o.Revision.Describe(ks.Attachments()); text != "" {
			line("revision", "%s", text)
		}
	}
	policies := tx.Policies()
	if len(policies) > 0 {
		line("policies", "%d", len(policies))
	}
	stats := ks.Stats(h.latest)
	if stats.Overrides > 0 {
		line("overrides", "%d", stats.Overrides)
	}
	if stats.Receipts.Stored > 0 {
		line("receipts", "%d", stats.Receipts.Stored)
	}
	if stats.Histories > 0 {
		line("usage histories", "%d", stats.Histories)
	}
	if stats.Granted > 0 {
		line("keys with grants", "%d", stats.Granted)
	}
	for db := range uint8(engine.Databases) {
		tx.Select(db)
		counts := map[string]int{}
		total := 0
		var loans loanTotals
		eachKey(tx, func(key []byte, typeName string) {
			counts[typeName]++
			total++
			if typeName == limit.KindBucket.String() {
				loans.add(tx.Inspect(key))
			}
		})
		if total == 0 {
			continue
		}
		text := fmt.Sprintf("%d keys", total)
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			text += fmt.Sprintf(", %d %s", counts[name], name)
		}
		line(fmt.Sprintf("db%d", db), "%s", text)
		if loans.keys > 0 {
			line(fmt.Sprintf("db%d loans", db), "%d on %d keys, %.0f tokens", loans.loans, loans.keys, loans.tokens)
		}
	}
	if !o.Keys {
		return nil
	}
	overrides := map[string][][]byte{} // by policy
	for _, key := range tx.Overrides(nil) {
		name, _, _ := bytes.Cut(key, []byte(":"))
		overrides[string(name)] = append(overrides[string(name)], key)
	}
	for _, p := range policies {
		fmt.Fprintf(w, "policy %s %s\n", p.Name, strings.Join(p.Words(), " "))
		for _, key := range overrides[p.Name] {
			for _, o := range engine.LayersOf(tx, p, key).List() {
				fmt.Fprintf(w, "override %s %q %s%s\n", p.Name, key[len(p.Name)+1:], strings.Join(o.Words(&p.Policy), " "), describeExpiryAndNote(&o))
			}
		}
	}
	for db := range uint8(engine.Databases) {
		tx.Select(db)
		var keys []string
		eachKey(tx, func(key []byte, _ string) { keys = append(keys, string(key)) })
		slices.Sort(keys)
		for _, key := range keys {
			if i, ok := tx.Inspect([]byte(key)); ok {
				fmt.Fprintf(w, "db%d %q %s\n", db, key, describeKey(i))
				for _, l := range tx.Loans([]byte(key), i.Loans) {
					fmt.Fprintf(w, "db%d %q loan %q tokens=%d granted=%d used=%d back=%d until=%s\n", db, key, l.ID, l.Tokens(), l.Granted, l.Used, l.Back, formatTime(l.Expiry))
				}
			} else if name := tx.TypeName([]byte(key)); name != "none" { // a Redis data type
				fmt.Fprintf(w, "db%d %q %s\n", db, key, name)
			}
		}
	}
	return nil
}

const scanCount = 256

// eachKey calls f with every key of the selected database. There are no concurrent writers, so each key is visited
// once. f runs between scan steps, when no lock is held, so it may use tx.
func eachKey(tx *engine.Tx, f func([]byte, string)) {
	var keys [][]byte
	var typeNames []string
	for cursor := uint64(0); ; {
		keys, typeNames = keys[:0], typeNames[:0]
		cursor = tx.Scan(cursor, scanCount, func(key []byte, typeName string) {
			keys, typeNames = append(keys, bytes.Clone(key)), append(typeNames, typeName)
		})
		for i, key := range keys {
			f(key, typeNames[i])
		}
		if cursor == 0 {
			return
		}
	}
}

// loanTotals adds up the loans of keys.
type loanTotals struct {
	keys, loans int
	tokens      float64 // a float to avoid overflow: each key can lend 2^53 tokens
}

func (t *loanTotals) add(i engine.Info, _ bool) {
	t.keys, t.loans, t.tokens = t.keys+min(i.Loans, 1), t.loans+i.Loans, t.tokens+float64(i.Lent)
}

// describeKey formats a key's limit, in command syntax, and its state.
func describeKey(i engine.Info) string {
	pace := policy.AlgorithmOf(i.Kind).Params[1]
	text := fmt.Sprintf("%s limit=%d %s=%s used=%d remaining=%d reset_ms=%d",
		i.Kind, limit.WindowLimitOf(i.Limit).Limit, pace, policy.Pace(i.Kind, i.Limit), i.Used, i.Remaining, i.ResetMs)
	switch i.Kind {
	case limit.KindLog:
		text += fmt.Sprintf(" entries=%d", i.Entries)
	case limit.KindLeases:
		text += fmt.Sprintf(" leases=%d", i.Leases)
	}
	if i.Loans > 0 {
		text += fmt.Sprintf(" lent=%d loans=%d", i.Lent, i.Loans)
	}
	if i.BanMs > 0 {
		text += fmt.Sprintf(" banned_ms=%d", i.BanMs)
	}
	return text
}

// describeExpiryAndNote formats an override's expiry time and note, if any.
func describeExpiryAndNote(o *engine.Override) (text string) {
	if o.Until < engine.Forever {
		text = " until=" + formatTime(o.Until)
	}
	if o.Note != "" {
		text += fmt.Sprintf(" note=%q", o.Note)
	}
	return text
}

func formatTime(ns int64) string {
	if ns == 0 {
		return "never"
	}
	return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
}

func describeVersion(v string) string {
	if v == "" {
		return "of no version"
	}
	return v
}
