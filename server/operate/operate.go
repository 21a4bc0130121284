// Package operate implements why, block, unblock, override and grant for the CLI and the admin UI, with the explanations
// that both show.
//
// Applications should not import it: use the CLI with --json.
//
// It uses only ordinary commands and their replies, so it works through any node of a cluster, in process and over
// the network. It has no clock: all times are the server's.
package operate

import (
	"context"
	"errors"
	"strings"

	"github.com/stint-dev/stint/server/resp"
)

// Server runs commands in order, as the pipeline of a client would, and returns a reply for each.
type Server interface {
	Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error)
}

// Key is all there is to say of one key. Fields named Ms are milliseconds; those that name a moment are unix time by
// the server's clock. Keys are written as Escape does.
type Key struct {
	Key    string `json:"key"`
	Policy string `json:"policy,omitempty"` // empty: the limit is in the callers' requests, or it is a value of Redis
	Type   string `json:"type,omitempty"`   // the word of TYPE, empty if the key holds nothing
	TimeMs int64  `json:"time_ms,omitempty"`

	Algorithm string `json:"algorithm,omitempty"`
	Limit     int64  `json:"limit,omitempty"`     // what holds for this key now: an exception or SCALE is in it
	Rate      int64  `json:"rate,omitempty"`      // of buckets, units for each PeriodMs
	PeriodMs  int64  `json:"period_ms,omitempty"` // of the rate, the window or the lease
	Period    string `json:"period,omitempty"`    // of a calendar window: day, week, month, year or lifetime
	Remaining int64  `json:"remaining"`

	BillingDay int64 `json:"billing_day,omitempty"` // on which a month begins, unless that is the 1st

	Tier        string `json:"tier,omitempty"`         // that the figures are for; empty: the policy's own limit, or a whole override
	TierUnknown bool   `json:"tier_unknown,omitempty"` // the counter does not tell the tier of the last check, so Tier is assumed
	Granted     int64  `json:"granted,omitempty"`      // units in this period, which are in Limit
	Kept        *int64 `json:"kept,omitempty"`         // what is left of its kept grants, perhaps below 0; nil: it has none in this period

	EqualTiers []string `json:"equal_tiers,omitempty"` // Tier and the others with its limit, if there are any: the counter does not tell them apart

	Lent  int64 `json:"lent,omitempty"`  // tokens on loan (BORROW), which are not in Remaining
	Loans int64 `json:"loans,omitempty"` // how many borrowers have them. Holders lists up to 100

	Allowed bool   `json:"allowed"`                  // a request of one unit would pass now
	Shadow  bool   `json:"shadow,omitempty"`         // its limit would deny it, but its policy or rule is in shadow mode
	Reason  string `json:"reason,omitempty"`         // the word of LIMIT
	UntilMs int64  `json:"until_ms,omitempty"`       // when a request of one unit passes again; 0: at once, or never by itself
	AtLeast bool   `json:"until_at_least,omitempty"` // an override ends at UntilMs, and the limit after it may deny too
	Why     string `json:"why,omitempty"`

	Forgot int64 `json:"forgot,omitempty"` // used units that the change which this follows has forgotten

	Periods  []BillingPeriod `json:"periods,omitempty"`   // under a policy with HISTORY: the current one, then the past ones
	DeniedMs int64           `json:"denied_ms,omitempty"` // that of FoundKey, if a search has led here

	Forecast  []Point    `json:"forecast,omitempty"`
	Holders   []Holder   `json:"holders,omitempty"`
	Exception *Exception `json:"exception,omitempty"`
	Layers    []Layer    `json:"layers,omitempty"`    // all overrides of Exception's key, the one that applies first
	Inherited bool       `json:"inherited,omitempty"` // Exception was set for another key, such as the network of an address
	Restore   string     `json:"restore,omitempty"`   // the command that sets Exception again, if it is the key's own
	Events    []Event    `json:"events"`
	Since     int64      `json:"events_since_ms,omitempty"` // every refusal after this moment is in Events, if there are fewer than the most it has
	Missing   []string   `json:"missing,omitempty"`         // nodes of a cluster that have not said what they know of Events
	Actions   []Action   `json:"actions"`

	// Counters are the keys at which rules count the caller that Key names. The fields above describe the first,
	// which is the closest to refusing. Empty: Key itself is the only one.
	Counters []Counter `json:"counters,omitempty"`
	Warnings []string  `json:"warnings,omitempty"` // which requests an override or a ban of Key misses, or may miss

	OtherDatabases []int `json:"other_databases,omitempty"` // that have usage of the key too, after LookInOtherDatabases

	Shard int `json:"shard,omitempty"` // that has the counter which is described; 0 without shards, and before Locate

	inspector *keyInspector
}

// Point says that in InMs from now Left units pass, if nobody asks before and no borrower reports. Two points of one
// moment are a step.
type Point struct {
	InMs  int64  `json:"in_ms"`
	Left  int64  `json:"left"`
	Label string `json:"label,omitempty"`
}

// Holder has a lease of a concurrency limit, or a loan of a token bucket.
type Holder struct {
	ID      string `json:"id"`
	Units   int64  `json:"units"`
	UntilMs int64  `json:"until_ms"`
}

// Exception is what an operator has set for a single key.
type Exception struct {
	Key     string `json:"key"`
	Text    string `json:"text"`
	Note    string `json:"note,omitempty"`
	UntilMs int64  `json:"until_ms,omitempty"` // 0: until somebody ends it

	// Layers is nil unless the key of a listing has several: all, beginning with this one. A pointer keeps the type comparable.
	Layers *[]Layer `json:"layers,omitempty"`
}

// Event is something that happened to a key. TimeMs is the beginning of its minute.
type Event struct {
	TimeMs  int64  `json:"time_ms"`
	Text    string `json:"text"`
	Bad     bool   `json:"bad,omitempty"`
	Refused int64  `json:"refused,omitempty"`
	Reason  string `json:"reason,omitempty"`
}

// Action is something that an operator can do about a key. Key.Act does it.
type Action struct {
	ID      string `json:"id"` // grant, reset, raise, exempt, block, end, unblock-reset, suspend, rollback (only a Command), grant:KEY for a rule's counter, or unblock:KEY for an inherited block
	Label   string `json:"label"`
	Effect  string `json:"effect"`
	Command string `json:"command"` // that does the same in a shell
	Danger  bool   `json:"danger,omitempty"`
	Remedy  bool   `json:"remedy,omitempty"` // the key is denied, and passes after it
	Limit   string `json:"limit,omitempty"`  // that raise gives, in whose place Key.Raise takes any other
	Units   int64  `json:"units,omitempty"`  // that grant proposes. Only Key.Grant carries it out, because it needs an ID
	Key     string `json:"key,omitempty"`    // the counter that gets that grant
	Keep    bool   `json:"keep,omitempty"`   // it proposes Key.GrantKept instead

	do actionFunc
}

// actionFunc carries out an action.
type actionFunc func(context.Context, Server) error

// ErrAction says that an action does not exist for a key.
var ErrAction = errors.New("there is no such action for this key now: look at it again")

// Act runs the action that has this ID.
func (k *Key) Act(ctx context.Context, s Server, id string) error {
	for _, a := range k.Actions {
		if a.ID == id && a.do != nil {
			return a.do(ctx, s)
		}
	}
	return ErrAction
}

// runUntilError runs commands up to the first that fails: a ban must not end because the new limit has a mistake.
func runUntilError(ctx context.Context, s Server, commands [][]string) error {
	for _, c := range commands {
		if _, err := runCommands(ctx, s, c); err != nil {
			return err
		}
	}
	return nil
}

// Error is a reply that is an error.
type Error string

func (e Error) Error() string { return string(e) }

// sendCommands is Do, with an error if no reply can be of use: the server cannot decide, or denies access.
func sendCommands(ctx context.Context, s Server, commands ...[]string) ([]resp.Reply, error) {
	replies, err := sendAllowingForbiddenKeys(ctx, s, commands...)
	for _, r := range replies {
		if r.Kind == '-' && r.Text == errNoKeyPermission {
			return nil, Error(r.Text)
		}
	}
	return replies, err
}

var errMissingReply = errors.New("the server has not replied to every command")

const errNoKeyPermission = "NOPERM No permissions to access a key"

// sendAllowingForbiddenKeys is ask for keys that were guessed, some of which the user may not read.
func sendAllowingForbiddenKeys(ctx context.Context, s Server, commands ...[]string) ([]resp.Reply, error) {
	replies, err := s.Do(ctx, commands...)
	if err != nil {
		return nil, err
	}
	if len(replies) != len(commands) {
		return nil, errMissingReply
	}
	for _, r := range replies {
		switch word, _, _ := strings.Cut(r.Text, " "); word {
		case "CLUSTERDOWN", "INDETERMINATE", "NOAUTH", "NOPERM", "LOADING":
			if r.Kind == '-' && r.Text != errNoKeyPermission {
				return nil, Error(r.Text)
			}
		}
	}
	return replies, nil
}

// runCommands is ask for commands of which none may fail.
func runCommands(ctx context.Context, s Server, commands ...[]string) ([]resp.Reply, error) {
	replies, err := sendCommands(ctx, s, commands...)
	for _, r := range replies {
		if r.Kind == '-' {
			return nil, Error(r.Text)
		}
	}
	return replies, err
}
