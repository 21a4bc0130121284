package engine

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/policy"
)

const billedMonthly = "100 month HISTORY 12"

// edit is set, and also takes "delete", "retire" and "bucket". It backfills as the server does, and stores the policies
// and reads them again as a restart does.
func (b *books) edit(spec string) {
	b.do(func(tx *Tx, p *Policy) {
		switch spec {
		case "delete":
			tx.DeletePolicy(proName)
		case "retire":
			if p != nil {
				b.check(tx.EditPolicies(func(s *policy.Set) error { return s.Revise([]policy.Policy{p.Policy}, "with", 1) }))
				b.check(tx.EditPolicies(func(s *policy.Set) error { return s.Revise(nil, "without", 2) }))
			}
		case "bucket":
			bucket, _ := policy.Parse(proName, bytes.Fields([]byte("100 1/h")))
			b.check(tx.SetPolicy(bucket))
		default:
			setPro(b.t, tx, spec)
			tx.Backfill(tx.Policy(proName), acmeKey)
		}
	})
	read := new(policy.Set).Edit()
	b.direct.policies.Load().All(func(op uint8, body []byte) { b.check(read.Change(op, body)) })
	b.direct.setPolicies(read)
}

func (b *books) gaps() (all []gap.Gap) {
	b.do(func(tx *Tx, _ *Policy) {
		got := GapsOf(tx).All()
		if _, replicated := tx.b.(*Overlay); replicated && !slices.Equal(got, all) {
			b.t.Fatalf("replicated %v, alone %v", got, all)
		}
		all = got
	})
	return all
}

// invoice returns the usage of the periods that began in a month, or why an export would fail.
func (b *books) invoice(month time.Time) string {
	first := int(month.Year()*10000+int(month.Month())*100) + 1
	began, _, _ := b.direct.Begin(0).Policy(proName).HistoryGap(b.now.UnixNano())
	if first <= int(began) {
		return "unkept"
	}
	if slices.ContainsFunc(b.gaps(), func(g gap.Gap) bool { return g.Overlaps(month.UnixNano(), month.AddDate(0, 1, 0).UnixNano()) }) {
		return "gap"
	}
	var used int64
	for _, p := range b.periods() {
		if int(p.Date)/100 == first/100 {
			used += p.Used
		}
	}
	return fmt.Sprint(used)
}

func (b *books) invoices() string {
	var all []string
	for month := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC); month.Before(b.now); month = month.AddDate(0, 1, 0) {
		all = append(all, b.invoice(month))
	}
	return strings.Join(all, " ")
}

func TestAHistoryComesBack(t *testing.T) {
	for _, c := range []struct{ mistake, back, want string }{
		{"100 month", "2030-05-31 23:00", "1 2 3 4 60"},
		{"100 month", "2030-06-01 00:10", "1 2 3 4 60 gap"},
		{"100 month", "2030-07-05", "1 2 3 4 60 gap gap"},
		{"100 month HISTORY 1", "2030-05-31", "1 2 3 4 60"},
		{"100 month HISTORY 1", "2030-06-20", "gap gap gap gap 60 0"},
		{"100 day HISTORY 12", "2030-05-31", "1 2 3 4 60"},
		{"100 day HISTORY 12", "2030-06-20", "gap gap gap gap gap gap"},
		{"100 month TZ Asia/Tokyo HISTORY 12", "2030-05-20", "1 2 3 4 60"},
		{"bucket", "2030-05-11", "1 2 3 4 gap"},
		{"delete", "2030-05-31", "1 2 3 4 0"},
		{"delete", "2030-06-02", "1 2 3 4 0 gap"},
		{"retire", "2030-05-31", "1 2 3 4 0"},
		{"retire", "2030-06-02", "1 2 3 4 0 gap"},
	} {
		t.Run(c.mistake+" until "+c.back, func(t *testing.T) {
			b := newBooks(t, "2030-01-10", billedMonthly)
			for units := range int64(4) {
				b.use(units + 1)
				b.now = b.now.AddDate(0, 1, 0)
			}
			b.edit(c.mistake)
			if b.direct.Begin(0).Policy(proName) != nil { // usage that the counter does not hold in the end
				b.use(10)
				b.do(func(tx *Tx, _ *Policy) { tx.Delete(acmeKey) })
				b.override("OPEN")
				b.use(50)
			}
			levelInMistake, levelAfter := policy.InvoiceLevel, policy.ReceiptsLevel
			if c.mistake == "bucket" || strings.Contains(c.mistake, "day") || strings.Contains(c.mistake, "TZ") {
				levelInMistake, levelAfter = policy.UndoLevel, policy.UndoLevel
			}
			if level := b.direct.PolicyLevel(); level != levelInMistake {
				t.Errorf("the mistake has level %d", level)
			}
			b.at(c.back)
			if strings.Contains(c.mistake, "HISTORY") {
				b.use(0) // a receipt begins a period, which trims the history
			}
			b.edit(billedMonthly)
			if got := b.invoices(); got != c.want {
				t.Errorf("the invoices are %s, want %s", got, c.want)
			}
			if level := b.direct.PolicyLevel(); level != levelAfter {
				t.Errorf("the policies still have level %d", level)
			}
		})
	}
}

func TestAZoneThatIsSetBackCostsNoInvoice(t *testing.T) {
	b := newBooks(t, "2030-01-10", "100 month HISTORY 1")
	b.at("2030-02-10")
	b.use(2)
	b.at("2030-03-20")
	b.edit("100 month DAY 15 TZ Asia/Tokyo HISTORY 1")
	b.edit("100 month HISTORY 1")
	if _, ended, _ := b.direct.Begin(0).Policy(proName).HistoryGap(b.now.UnixNano()); ended != 2030_01_31 {
		t.Errorf("periods that ended by %v count as lost", ended)
	}
}

// Whatever the edits are, an invoice has all usage of its month, or fails.
func TestNoEditOfAHistoryLosesUsageInSilence(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		b, used := newBooks(r, "2030-01-10", billedMonthly), map[string]int64{}
		specs := []string{billedMonthly, "100 month HISTORY 3 SHADOW", "100 month HISTORY 1", "100 month", "100 month SHADOW", "100 day", "100 day HISTORY 2", "bucket", "delete", "retire"}
		for range rapid.IntRange(1, 12).Draw(r, "steps") {
			b.edit(rapid.SampledFrom(specs).Draw(r, "edit"))
			for range rapid.IntRange(0, 2).Draw(r, "waits") {
				next := b.now.Add(rapid.SampledFrom([]time.Duration{1, 20, 9 * 24, 22 * 24, 45 * 24}).Draw(r, "hours") * time.Hour)
				if next.Year() == 2030 { // after a year without one, a History is new, and begins with what the counters hold
					b.now = next
				}
				if b.direct.Begin(0).Policy(proName) == nil {
					continue
				}
				if got := b.use(60); !got.Refused() {
					used[b.now.Format("2006-01")] += 60
				}
			}
			if rapid.Bool().Draw(r, "reset") {
				b.do(func(tx *Tx, _ *Policy) { tx.Delete(acmeKey) })
			}
		}
		b.edit("100 month HISTORY 24")
		for month := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC); month.AddDate(0, 1, 0).Before(b.now); month = month.AddDate(0, 1, 0) {
			want := fmt.Sprint(used[month.Format("2006-01")])
			if got := b.invoice(month); got != want && got != "gap" && got != "unkept" {
				r.Fatalf("%v has %s, want %s", month, got, want)
			}
		}
	})
}

func TestManyHistoriesShareAGap(t *testing.T) {
	b := newBooks(t, "2030-01-10", "100 month")
	revise := func(spec string) {
		all := make([]policy.Policy, maxGapsOfEdit+1)
		for i := range all {
			all[i] = parsePro(t, spec)
			all[i].Name = fmt.Sprint("p", i)
		}
		b.do(func(tx *Tx, _ *Policy) {
			b.check(tx.EditPolicies(func(s *policy.Set) error { return s.Revise(all, spec, 1) }))
		})
	}
	revise(billedMonthly)
	revise("100 month")
	b.at("2030-02-03")
	revise(billedMonthly)
	const want = "usage from 2030-02-01T00:00:00Z to 2030-02-03T00:01:00Z may be missing, because the policy had no HISTORY"
	if all := b.gaps(); len(all) != 1 || !all[0].Concerns(3, "p7") || !strings.HasPrefix(all[0].String(), want) {
		t.Errorf("%+v", all)
	}
}

func TestATombstoneEndsWithItsHistories(t *testing.T) {
	b := newBooks(t, "2030-01-10", "100 month HISTORY 1")
	b.edit("delete")
	b.at("2031-02-10")
	b.do(func(tx *Tx, _ *Policy) {
		other := parsePro(t, "100 month")
		other.Name = "other"
		b.check(tx.SetPolicy(other))
	})
	if b.direct.Attachments() != nil || b.replicated.Attachments() != nil {
		t.Error("the tombstone stays")
	}
	b.edit(billedMonthly)
	if got := b.invoices(); got != strings.Repeat("unkept ", 13)+"0" {
		t.Error(got)
	}
}
