// Package codec encodes changes of a keyspace: the changes in files and snapshots, and the effects in the log
// of a cluster. It applies nothing.
package codec

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Databases is the number of databases: 0 to Databases-1.
const Databases = 16

// Databases that clients cannot select. Spaces is the number of all.
const (
	Overrides = Databases            // the overrides of policies
	Receipts  = Overrides + 1        // plus the number of a database: the receipts of requests on it
	Resets    = Receipts + Databases // likewise: the reset marks of its counters
	Ledgers   = Resets + Databases   // likewise: their histories
	Grants    = Ledgers + Databases  // likewise: the grants of their calendar quotas

	Gaps       = Grants + Databases // the times of which usage is known to be missing
	Unrecorded = Gaps + 1           // counts of usage that no history has

	Saved  = Unrecorded + 1 // plus the number of a database: the saved counts of its calendar quotas
	Spaces = Saved + Databases
)

// MaxKey is the longest key, in bytes; the shortest has one.
const MaxKey = 4096

// FormatLevel is the newest level of changes and effects that this package writes and reads. It writes each
// at the lowest possible level, so that older programs can read as many as possible:
//
//	1  values up to limit.KindLeases
//	2  values up to limit.KindData
//	3  values of any kind, policies with calendar windows, runs in lists (data.RunsLevel)
//	4  records of rules and overrides of networks (policy.RulesLevel)
//	5  loaded scripts in Raft entries and snapshots, forwarded batches of several scripts;
//	   patches in checkpoints, writes within long strings, digests as the marks of WATCH
//	6  billing days of policies and overrides (policy.BillingLevel)
//	7  buckets with loans, horizons of policies (policy.LoansLevel)
//	8  shards (store.ShardsLevel)
//	9  attachments and retired policies (policy.RevisionsLevel)
//	10 receipts, reset marks, ledgers and their databases; histories of policies (policy.ReceiptsLevel)
//	11 tiers, lifetime quotas, layers of overrides, grants and their databases (policy.PlansLevel)
//	12 gaps, unrecorded usage and their databases; former histories of policies; tails of ledgers and grants (policy.InvoiceLevel)
//	13 kept grants, the overage of counters, itemized periods of ledgers, a limit of 0 for any period (policy.OverageLevel)
//	14 saved counts and their databases, the saved part of grants (policy.SavedCountLevel)
//	15 attachments that state a level (policy.LevelPrefix), for rules with computed rates or the key all;
//	   calendar edits of policies, the end of an override among saved counts (policy.UndoLevel)
const FormatLevel = 15

// Errors of reading encoded bytes.
var (
	ErrDamaged = errors.New("engine: damaged change record")
	ErrVersion = limit.ErrVersion // a newer program has written them
)

// Op says what a Change does. The numbers are stored in files.
type Op uint8

const (
	OpPut     Op = 1 // the key's value is Value
	OpDelete  Op = 2 // the key has no value
	OpFlushDB Op = 3 // the database has no keys

	OpClearPolicies Op = policy.Clear      // there are no policies, and no policies file
	OpPolicy        Op = policy.PutPolicy  // Key holds a policy, as policy.Policy encodes itself
	OpDeletePolicy  Op = policy.DropPolicy // the policy with the name Key was deleted
	OpPolicyFile    Op = policy.SetFile    // Key identifies the policies file

	OpPatch Op = 8 // Steps or a tail change the key's object; only in the cuts of a keyspace that tracks patches

	OpRetirePolicy Op = policy.RetirePolicy  // Key holds a retired policy
	OpAttachment   Op = policy.SetAttachment // Key holds an attachment, and may be longer than MaxKey
)

// OfPolicies reports whether an operation is about policies, which belong to no database.
func (op Op) OfPolicies() bool { return op >= OpClearPolicies && op <= OpAttachment && op != OpPatch }

// maxKeyLen is the most bytes of the key of a change.
func (op Op) maxKeyLen() int {
	if op == OpAttachment {
		return policy.MaxAttachment
	}
	return MaxKey
}

// Change is one change of the keyspace. It is absolute: applying it twice has the same effect as once, and
// the last change of a key counts. For OpPatch, see ApplyPatch and Series.
type Change struct {
	Op    Op
	DB    uint8
	Key   []byte // shares the chunk's memory
	Value limit.Value
	Steps []byte // of OpPatch; shares the chunk's memory. If it is nil, Value is the tail of a Series

	Oldest int64 // of a tail
}

// A change is encoded as op (1 byte) and database (1 byte). All except flushes then have the length of the
// key (uvarint) and the key. Puts also have the value as limit.AppendValue writes it. Changes of policies
// have their data in place of the key.

func AppendHead(dst []byte, op Op, db uint8, key []byte) []byte {
	dst = append(dst, byte(op), db)
	if op != OpFlushDB {
		dst = binary.AppendUvarint(dst, uint64(len(key)))
		dst = append(dst, key...)
	}
	return dst
}

func AppendPut(dst []byte, db uint8, key []byte, v *limit.Value) []byte {
	return limit.AppendValue(AppendHead(dst, OpPut, db, key), v)
}

// decodeChange reads the change at the front of b into c.
func decodeChange(b []byte, c *Change) (rest []byte, err error) {
	if len(b) < 2 {
		return nil, fmt.Errorf("%w: it ends within its first two bytes", ErrDamaged)
	}
	*c = Change{Op: Op(b[0]), DB: b[1]}
	if c.Op < OpPut || c.Op > OpAttachment {
		return nil, fmt.Errorf("%w: unknown operation %d", ErrDamaged, b[0])
	}
	if c.DB >= Spaces {
		return nil, fmt.Errorf("%w: database %d", ErrDamaged, b[1])
	}
	b = b[2:]
	if c.Op == OpFlushDB {
		return b, nil
	}
	n, w := binary.Uvarint(b)
	if w <= 0 || (n < 1 && c.Op != OpClearPolicies) || n > uint64(c.Op.maxKeyLen()) || n > uint64(len(b)-w) {
		return nil, fmt.Errorf("%w: the length of a key", ErrDamaged)
	}
	c.Key, b = b[w:w+int(n)], b[w+int(n):]
	if c.Op == OpPolicy { // there may be ten thousand, and a Set for each would cost more than applying them
		if p, err := policy.Decode(c.Key); err == nil && p.Name != "" {
			return b, nil
		}
	}
	if c.Op.OfPolicies() {
		// Check that it can be applied.
		return b, ChangePolicies(new(policy.Set).Edit(), c.Op, c.Key)
	}
	if c.Op == OpDelete {
		return b, nil
	}
	if c.Op == OpPatch {
		return decodePatch(b, c)
	}
	v, rest, err := limit.DecodeValue(b)
	if err != nil {
		return nil, corruptValueError(err)
	}
	c.Value = v
	return rest, nil
}

// corruptValueError is the error for a value that cannot be read: ErrVersion if a newer program has written it,
// else ErrDamaged.
func corruptValueError(err error) error {
	if errors.Is(err, ErrVersion) {
		return err
	}
	return fmt.Errorf("%w: the value of a key: %w", ErrDamaged, err)
}

// VisitChunk decodes the changes of a chunk that Cut or Dump has made. It calls f with them in order, until f
// returns an error. Its own errors wrap ErrDamaged or ErrVersion.
func VisitChunk(chunk []byte, f func(*Change) error) error {
	var c Change
	for len(chunk) > 0 {
		rest, err := decodeChange(chunk, &c)
		if err != nil {
			return err
		}
		if err := f(&c); err != nil {
			return err
		}
		chunk = rest
	}
	return nil
}

// ChangePolicies applies a change of policies that was stored or sent. The error wraps ErrDamaged.
func ChangePolicies(s *policy.Set, op Op, body []byte) error {
	if err := s.Change(uint8(op), body); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// FilterChunk appends the changes of a chunk that keep wants to dst, byte for byte. Errors are those of VisitChunk.
func FilterChunk(dst, chunk []byte, keep func(*Change) bool) ([]byte, error) {
	var c Change
	for len(chunk) > 0 {
		rest, err := decodeChange(chunk, &c)
		if err != nil {
			return dst, err
		}
		if keep(&c) {
			dst = append(dst, chunk[:len(chunk)-len(rest)]...)
		}
		chunk = rest
	}
	return dst, nil
}
