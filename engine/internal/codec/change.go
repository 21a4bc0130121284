// Package codec encodes and decodes changes to a keyspace: the change records in files and snapshots, and the write
// sets ("effects") in a cluster's Raft log. It does not modify the keyspace.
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

// The first database of each kind of record. Each kind has a row in spaces.
const (
	Visible = 0 // the keys of clients; all other databases are hidden, and clients cannot select them

	Overrides = Databases            // the overrides of policies
	Receipts  = Overrides + 1        // Receipts+db holds the receipts of requests to database db
	Resets    = Receipts + Databases // Resets+db holds the reset markers of database db
	Ledgers   = Resets + Databases   // Ledgers+db holds the usage histories of database db
	Grants    = Ledgers + Databases  // Grants+db holds the quota grants of database db

	Gaps       = Grants + Databases // time ranges for which usage is known to be missing
	Unrecorded = Gaps + 1           // totals of the usage that was not recorded in any usage history

	Saved = Unrecorded + 1 // Saved+db holds the saved counts of the calendar quotas in database db

	Reports = Saved + Databases // Reports+db holds the reports of running requests to database db

	TotalDatabases = Reports + Databases // including the hidden ones
)

// MaxKey is the maximum key length in bytes. The minimum is 1.
const MaxKey = 4096

// FormatLevel is the newest format version of changes and write sets that this package supports. Each record is
// written at the lowest level that can represent it, so that older releases can read as much as possible. The
// levels add:
//
//	1  values up to limit.KindLeases
//	2  values up to limit.KindData
//	3  values of any kind, policies with calendar windows, run-length encoding in lists
//	4  rule records and network overrides (policy.RulesLevel)
//	5  loaded scripts in Raft entries and snapshots, forwarded batches of several scripts;
//	   patches in checkpoints, writes within long strings, digests by which WATCH detects changes
//	6  billing days of policies and overrides (policy.BillingLevel)
//	7  buckets with loans, horizons of policies (policy.LoansLevel)
//	8  shards
//	9  attachments and retired policies (policy.RevisionsLevel)
//	10 receipts, reset markers, usage histories and their databases; HISTORY in policies (policy.ReceiptsLevel)
//	11 tiers, lifetime quotas, override layers, grants and their databases (policy.PlansLevel)
//	12 gaps, unrecorded usage and their databases; former HISTORY settings of policies;
//	   tail patches of usage histories and grants (policy.InvoiceLevel)
//	13 kept grants, the overage of counters, itemized periods in usage histories, a limit of 0 for any period (policy.OverageLevel)
//	14 saved counts and their databases, the saved part of grants (policy.SavedCountLevel)
//	15 attachments that state a level (policy.LevelPrefix), for rules with computed rates or the key "all";
//	   calendar edits of policies, an override's end time in saved counts (policy.UndoLevel)
//	16 rules with a "secret:" key
//	17 WINDOW without a mode as a sliding log; hashes and sets with an insertion order; soft and unlimited tiers;
//	   rules that hash a credential by its name, or mark more than headers as secret;
//	   reports, their databases, and the receipts that they keep from expiry; erasure markers (policy.DefaultsLevel)
const FormatLevel = 17

// Decoding errors. ErrDamaged means that the data is corrupt.
var (
	ErrDamaged = errors.New("engine: corrupt change record")
	ErrVersion = limit.ErrVersion // the data was written by a newer release
)

// Op says what a Change does. The numbers are stored in files.
type Op uint8

const (
	OpPut     Op = 1 // sets the key to Value
	OpDelete  Op = 2 // deletes the key
	OpFlushDB Op = 3 // deletes all keys of the database

	OpClearPolicies Op = policy.Clear      // deletes all policies and attachments, and the record of the policies file
	OpPolicy        Op = policy.PutPolicy  // Key holds an encoded policy.Policy
	OpDeletePolicy  Op = policy.DropPolicy // deletes the policy named Key
	OpPolicyFile    Op = policy.SetFile    // Key holds the hash of the policies file and the time when it was read

	OpPatch Op = 8 // updates the key's object incrementally; used in checkpoints if patches are enabled

	OpRetirePolicy Op = policy.RetirePolicy  // Key holds a policy that a configuration revision has dropped
	OpAttachment   Op = policy.SetAttachment // Key holds a named blob (see policy.Attachments), and may be longer than MaxKey
)

// OfPolicies reports whether an operation is about policies, which belong to no database.
func (op Op) OfPolicies() bool { return op >= OpClearPolicies && op <= OpAttachment && op != OpPatch }

// maxKeyLen returns the maximum length of Change.Key for op, in bytes.
func (op Op) maxKeyLen() int {
	if op == OpAttachment {
		return policy.MaxAttachment
	}
	return MaxKey
}

// Change is one change to the keyspace. Changes are idempotent, and the last change to a key wins. For OpPatch, see
// ApplyPatch and Series.
type Change struct {
	Op    Op
	DB    uint8
	Key   []byte // aliases the decoded input
	Value limit.Value
	Steps []byte // the steps of an OpPatch, aliasing the decoded input; nil if the patch is a Series tail, held in Value

	Oldest int64 // for the tail of a Series: the sort key of the oldest entry to keep
}

// AppendHead appends the header of a change: op (1 byte), database (1 byte) and, except for a flush, the key's
// length (uvarint) and the key. For a put, the value follows as encoded by limit.AppendValue. Policy changes carry
// their payload in place of the key.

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
		return nil, fmt.Errorf("%w: the two-byte header is truncated", ErrDamaged)
	}
	*c = Change{Op: Op(b[0]), DB: b[1]}
	if c.Op < OpPut || c.Op > OpAttachment {
		return nil, fmt.Errorf("%w: unknown operation %d", ErrDamaged, b[0])
	}
	if c.DB >= TotalDatabases {
		return nil, fmt.Errorf("%w: database %d is out of range", ErrDamaged, b[1])
	}
	b = b[2:]
	if c.Op == OpFlushDB {
		return b, nil
	}
	n, w := binary.Uvarint(b)
	if w <= 0 || (n < 1 && c.Op != OpClearPolicies) || n > uint64(c.Op.maxKeyLen()) || n > uint64(len(b)-w) {
		return nil, fmt.Errorf("%w: invalid key length %d", ErrDamaged, n)
	}
	c.Key, b = b[w:w+int(n)], b[w+int(n):]
	if c.Op == OpPolicy { // fast path: a temporary Set for each of 10,000 policies would cost more than applying them
		if p, err := policy.Decode(c.Key); err == nil && p.Name != "" {
			return b, nil
		}
	}
	if c.Op.OfPolicies() {
		// Validate the change by applying it to an empty set.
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

// corruptValueError wraps a value's decoding error in ErrDamaged. ErrVersion, which means that a newer release
// wrote the value, is returned unchanged.
func corruptValueError(err error) error {
	if errors.Is(err, ErrVersion) {
		return err
	}
	return fmt.Errorf("%w: invalid value: %w", ErrDamaged, err)
}

// VisitChunk decodes a chunk of a checkpoint or dump, and calls f for each change in order until f returns an
// error. Decoding errors wrap ErrDamaged or ErrVersion.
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

// ChangePolicies applies an encoded policy change to s. Errors wrap ErrDamaged.
func ChangePolicies(s *policy.Set, op Op, body []byte) error {
	if err := s.Change(uint8(op), body); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// FilterChunk appends to dst, byte for byte, the changes in chunk for which keep returns true. It returns the same
// errors as VisitChunk.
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
