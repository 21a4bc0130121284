package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Erasure is the plan for erasing one caller.
type Erasure struct {
	Key   string      `json:"key"`
	Known bool        `json:"-"`    // the caller has records, or has had requests lately
	Keys  []ErasedKey `json:"keys"` // the caller's keys that have records

	traced []string // the caller's keys, unescaped, with or without records
}

// ErasedKey describes the records of one stored key.
type ErasedKey struct {
	Key       string           `json:"key"`
	Overrides bool             `json:"overrides"`
	Databases []ErasedDatabase `json:"databases"`
}

// ErasedDatabase describes the records of a key in one database.
type ErasedDatabase struct {
	DB      int64          `json:"db"`
	Periods []ErasedPeriod `json:"periods"` // oldest first
	Granted int64          `json:"granted"` // the current period's grants, without the kept units
	Kept    int64          `json:"kept"`    // unspent kept units
}

// ErasedPeriod is a row that leaves the exports.
type ErasedPeriod struct {
	Period  string `json:"period"`
	Used    int64  `json:"used"`
	Granted int64  `json:"granted"`
}

// PlanErasure finds all keys of the caller that k describes, and what is stored under them. It fails if any of them
// cannot be erased, so that a blocked caller loses none.
func (k *Key) PlanErasure(ctx context.Context, s Server) (*Erasure, error) {
	t := &k.inspector.target
	isOneCaller := t.network.Addr().Is6() && t.network.Bits() == 64
	if t.isMultiCallerNetwork() && !isOneCaller {
		return nil, fmt.Errorf("%s is a network, whose callers are counted separately: give one address", k.Key)
	}
	keys, err := t.findKeysToErase(ctx, s)
	if err != nil {
		return nil, err
	}
	e := &Erasure{Key: k.Key, Keys: []ErasedKey{}, traced: keys}
	for _, key := range keys {
		stored, err := previewErasure(ctx, s, key)
		if err != nil {
			return nil, fmt.Errorf("nothing was erased: %w", err)
		}
		if stored.Overrides || len(stored.Databases) > 0 {
			e.Keys = append(e.Keys, stored)
		}
	}
	e.Known = len(e.Keys) > 0 || len(k.Events) > 0 || k.inspector.recentlyChecked
	return e, nil
}

// findKeysToErase returns the keys that a block of the target would cover, its composite keys, and the counters that
// any of them has for a network with its own limit.
func (t *target) findKeysToErase(ctx context.Context, s Server) ([]string, error) {
	keys := slices.Concat(t.knownCounterKeys(), t.ownOverrideKeys())
	if counted, ok := t.countedNetwork(); ok {
		keys = append(keys, counted.ownOverrideKeys()...)
	}
	keys = slices.DeleteFunc(keys, t.isPlaceholder)
	part := t.counterKeySubstring()
	if t.name == "" {
		part = t.id[strings.IndexByte(t.id, ':')+1:]
	}
	found, err := findKeysWithRecordsOrTraces(ctx, s, cmp.Or(part, t.id)) // a search needs some text
	if err != nil {
		return nil, err
	}
	for _, key := range found {
		plain := withoutCounterNetwork(key)
		if slices.Contains(keys, plain) || (t.needsCounterScan() && t.isCounterKey(plain)) {
			keys = append(keys, key)
		}
	}
	return distinct(keys), nil
}

// withoutCounterNetwork turns a network's counter, such as api:(10.0.0.0/8)alice, into the caller's key.
func withoutCounterNetwork(key string) string {
	name, rest, _ := strings.Cut(key, ":")
	inner, hasParenthesis := strings.CutPrefix(rest, "(")
	network, caller, _ := strings.Cut(inner, ")")
	if !hasParenthesis || !parseNetwork(network).IsValid() {
		return key
	}
	return name + ":" + caller
}

// findKeysWithRecordsOrTraces returns at least the keys that contain part.
func findKeysWithRecordsOrTraces(ctx context.Context, s Server, part string) (keys []string, err error) {
	for cursor, more := "0", true; more; more = cursor != "0" {
		r, err := runCommands(ctx, s, []string{"ERASE", "SCAN", cursor, part})
		if err != nil {
			return nil, err
		}
		cursor = itemAt(r[0], 0).Text
		keys = append(keys, replyStrings(itemAt(r[0], 1))...)
	}
	busy, err := runCommands(ctx, s, []string{"TOP", "BUSY", "1000"})
	if err != nil {
		return nil, err
	}
	for _, row := range busy[0].Items {
		keys = append(keys, itemAt(row, 0).Text)
	}
	denied, err := findDeniedKeys(ctx, s, part)
	return append(keys, denied...), err
}

func previewErasure(ctx context.Context, s Server, key string) (ErasedKey, error) {
	r, err := runCommands(ctx, s, []string{"ERASE", "PREVIEW", key})
	if err != nil {
		return ErasedKey{}, nameKeyInError(key, err)
	}
	f := parseFields(r[0])
	stored := ErasedKey{Key: Escape(key), Overrides: f.number("overrides") > 0, Databases: []ErasedDatabase{}}
	for _, item := range f["databases"].Items {
		in := parseFields(item)
		db := ErasedDatabase{DB: in.number("db"), Periods: []ErasedPeriod{}, Granted: in.number("granted"), Kept: in.number("kept")}
		for _, item := range in["periods"].Items {
			p := parseFields(item)
			db.Periods = append(db.Periods, ErasedPeriod{Period: p.text("period"), Used: p.number("used"), Granted: p.number("granted")})
		}
		stored.Databases = append(stored.Databases, db)
	}
	return stored, nil
}

// nameKeyInError adds the key to a rejection. The server's reply lacks it, because clients log replies.
func nameKeyInError(key string, err error) error {
	reply, _ := errors.AsType[Error](err)
	if reason, isRejection := strings.CutPrefix(string(reply), "ERR "); isRejection {
		return fmt.Errorf("%s: %s", Escape(key), reason)
	}
	return err
}

// Run erases the records of each key, and then the traces. After an error, it is safe to plan and run it again.
func (e *Erasure) Run(ctx context.Context, s Server) error {
	return runAllSteps(s, func(s Server) error {
		if err := e.eraseRecords(ctx, s); err != nil {
			return err
		}
		return e.eraseTraces(ctx, s)
	})
}

func (e *Erasure) eraseRecords(ctx context.Context, s Server) error {
	for _, k := range e.Keys {
		key := Unescape(k.Key)
		_, err := runCommands(ctx, s, []string{"ERASE", "RECORDS", key})
		if Undecided(err) {
			return fmt.Errorf("the erasure of %s may be incomplete, so run this again with --yes: %s", e.Key, Escape(err.Error()))
		}
		if err != nil {
			return nameKeyInError(key, err)
		}
	}
	return nil
}

func (e *Erasure) eraseTraces(ctx context.Context, s Server) error {
	var missing []string
	for _, key := range e.traced {
		r, err := runCommands(ctx, s, []string{"ERASE", "TRACES", key})
		if err != nil {
			return err
		}
		missing = mergeMissingNodes(missing, replyStrings(r[0]))
	}
	if len(missing) > 0 {
		return fmt.Errorf("%s has no records any more, but some nodes may still show it until they restart: run this again with --yes when they reply %s", e.Key, Escape(strings.Join(missing, " ")))
	}
	return nil
}
