package engine_test

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

const oneDay = 24 * time.Hour

// wallHost is a keyspace on a machine whose wall clock can be set back.
type wallHost struct {
	t     *testing.T
	ks    *engine.Keyspace
	now   time.Time // of decisions
	quota engine.Policy
}

func newWallHost(t *testing.T, now, period string) *wallHost {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	h := &wallHost{t: t, ks: ks}
	h.now, err = time.Parse(time.DateTime, now)
	if err != nil {
		t.Fatal(err)
	}
	h.setPeriod(period)
	return h
}

func (h *wallHost) setPeriod(period string) {
	length := map[string]time.Duration{"day": oneDay, "month": 30 * oneDay}[period]
	h.quota = engine.NewPolicy(policy.Policy{Name: "q", Kind: limit.KindCalendar, Limit: limit.Params{A: 1, C: int64(length)}, Scale: 100})
}

func (h *wallHost) wall() time.Time { return h.now.Add(-time.Duration(h.ks.Ahead())) }

func (h *wallHost) take() engine.Decision {
	tx := h.ks.Begin(h.now.UnixNano())
	defer tx.End()
	d, err := tx.Limit(&h.quota, []byte("k"), 1, limit.Consume, nil)
	if err != nil {
		h.t.Fatal(err)
	}
	return d
}

// wantRenewals asks until the quota has been renewed at these times of the wall clock, and at no others.
func (h *wallHost) wantRenewals(times ...string) {
	h.t.Helper()
	for _, want := range times {
		for wait := time.Duration(0); ; {
			d := h.take()
			if d.Allowed > 0 {
				if got := h.wall().Format(time.DateTime); got != want {
					h.t.Fatalf("renewed at %s, want %s", got, want)
				}
				break
			}
			wait = time.Duration(d.WaitMs) * time.Millisecond
			if got := h.wall().Add(wait).Format(time.DateTime); got != want {
				h.t.Fatalf("at %s the wait ends at %s, want %s", h.wall().Format(time.DateTime), got, want)
			}
			h.now = h.now.Add(min(wait, 50*time.Minute))
		}
	}
}

func TestACalendarQuotaRenewsByTheWallClock(t *testing.T) {
	for _, c := range []struct {
		name, spentAt, period string
		back                  time.Duration
		renewals              []string
	}{
		{"within the day", "2030-03-10 18:00:00", "day", 8 * time.Hour, []string{"2030-03-11 00:00:00", "2030-03-12 00:00:00"}},
		{"by more than half a day", "2030-03-10 15:00:00", "day", 14 * time.Hour, []string{"2030-03-11 00:00:00", "2030-03-12 00:00:00"}},
		{"past midnight: the 11th has had its quota", "2030-03-11 02:00:00", "day", 8 * time.Hour, []string{"2030-03-12 00:00:00", "2030-03-13 00:00:00"}},
		{"just past midnight", "2030-03-11 00:00:10", "day", 30 * time.Second, []string{"2030-03-12 00:00:00"}},
		{"by a year: the key does not wait for it", "2031-03-10 18:00:00", "day", 365*oneDay + 8*time.Hour, []string{"2030-03-11 00:00:00", "2030-03-12 00:00:00"}},
		{"a month", "2030-02-20 18:00:00", "month", 8 * time.Hour, []string{"2030-03-01 00:00:00", "2030-04-01 00:00:00"}},
		{"into the month before", "2030-03-02 00:00:00", "month", 3 * oneDay, []string{"2030-04-01 00:00:00", "2030-05-01 00:00:00"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newWallHost(t, c.spentAt, c.period)
			h.take()
			h.ks.SetAhead(int64(c.back))
			h.wantRenewals(c.renewals...)
		})
	}
}

// Leaders of different versions, or a clock that is set back and forth, disagree about the offset.
func TestAChangingOffsetDoesNotRenewACalendarQuota(t *testing.T) {
	for _, back := range []time.Duration{time.Second, 8 * time.Hour, 14 * time.Hour} {
		h := newWallHost(t, "2030-03-10 15:00:00", "day")
		h.take()
		for i := range 10 {
			h.now = h.now.Add(time.Minute)
			h.ks.SetAhead(int64(back * time.Duration((i+1)%2)))
			if h.take().Allowed > 0 {
				t.Fatalf("an offset of %v has renewed the quota at change %d", back, i)
			}
		}
	}
}

// Each restart lowers the offset by the time for which the server was down.
func TestASmallerOffsetDoesNotDelayACalendarQuota(t *testing.T) {
	for _, back := range []time.Duration{8 * time.Hour, 365 * oneDay} {
		h := newWallHost(t, "2030-03-10 15:00:00", "day")
		h.now = h.now.Add(back)
		h.ks.SetAhead(int64(back))
		h.take()
		h.ks.SetAhead(int64(back - 10*time.Minute))
		h.wantRenewals("2030-03-11 00:00:00", "2030-03-12 00:00:00")
	}
}

func TestAShorterPeriodAppliesWhileTheClockIsAhead(t *testing.T) {
	h := newWallHost(t, "2030-03-10 18:00:00", "month")
	h.ks.SetAhead(int64(8 * time.Hour))
	h.take()
	h.setPeriod("day")
	h.wantRenewals("2030-03-11 00:00:00")
}

func TestUnixTimesStayInRange(t *testing.T) {
	h := newWallHost(t, "2030-03-10 18:00:00", "day")
	last := data.End(1 << 62)
	for _, ahead := range []time.Duration{time.Hour, -time.Hour, 1<<63 - 1, -1 << 63} {
		h.ks.SetAhead(int64(ahead))
		tx := h.ks.Begin(0)
		for _, convert := range []func(int64) int64{tx.Wall, tx.FromWall} {
			if first, end, never := convert(0), convert(last), convert(engine.Forever); first < 0 || end <= first || end > last || never != engine.Forever {
				t.Errorf("%v ahead: the first and last times become %d and %d, and Forever %d", ahead, first, end, never)
			}
		}
	}
}
