package operate

import (
	"cmp"
	"context"
)

// Period is a time in which a key was refused again and again, for one reason.
type Period struct {
	FromMs, ToMs int64 // the beginning of its first and of its last minute
	Text         string
}

// maxDenialGapMs is how long it takes after a refusal until the next one is another story.
const maxDenialGapMs = 10 * minuteMs

// Refusals joins events that are close to each other. The latest period comes first.
func (k *Key) Refusals() []Period {
	var all []Period
	var joined denialMinute
	for i, r := range k.inspector.denials {
		if i > 0 && r.reason == joined.reason && r.minute*1000+maxDenialGapMs >= all[len(all)-1].FromMs {
			joined.count += r.count
		} else {
			all = append(all, Period{ToMs: r.minute * 1000})
			joined = r
		}
		last := &all[len(all)-1]
		last.FromMs, last.Text = r.minute*1000, joined.describe()
	}
	return all
}

// How many minutes Look asks for, and Recall, which has those of a week.
const (
	lookMinutes   = 100
	recallMinutes = 7 * 24 * 60
)

// Recall looks further back: then Events has the refusals of a week.
func (k *Key) Recall(ctx context.Context, s Server) error {
	replies, err := runCommands(ctx, s, k.inspector.denialHistoryCommands(recallMinutes)...)
	if err == nil {
		k.inspector.parseDenialHistory(replies, recallMinutes)
	}
	return err
}

// RefusedAt says what happened to the key in the minute of a moment. known is false for a time that the server does
// not remember.
func (k *Key) RefusedAt(ms int64) (event *Event, known bool) {
	for i := range k.Events {
		if e := &k.Events[i]; ms >= e.TimeMs && ms < e.TimeMs+minuteMs {
			if e.Reason != "shadow" {
				return e, true
			}
			event = cmp.Or(event, e) // another counter may have a real denial in this minute
		}
	}
	return event, event != nil || (k.Since != 0 && ms >= k.RememberedMs())
}

// RememberedMs is the moment after which every refusal is in Events.
func (k *Key) RememberedMs() int64 {
	if n := len(k.Events); n > 0 && n >= k.inspector.maxDenials {
		return max(k.Since, k.Events[n-1].TimeMs)
	}
	return k.Since
}

// Known says whether the key holds anything, has an exception or grants, was refused, or was asked for lately.
func (k *Key) Known() bool {
	return k.Type != "" || k.Exception != nil || k.Granted > 0 || k.Kept != nil || len(k.Events) > 0 || k.inspector.recentlyChecked
}

// LimitText is the limit that holds for the key now, in words. It is empty if there is none.
func (k *Key) LimitText() string {
	if k.Algorithm == "" {
		return ""
	}
	if s := k.inspector.spec; k.Granted > 0 {
		return s.loweredBy(k.Granted).describe() + ", plus " + k.inspector.describeGranted()
	}
	return k.inspector.spec.describe()
}
