package deniallog

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/stint-dev/stint/engine/policy"
	"pgregory.net/rapid"
)

const (
	second = int64(1_000_000_000)
	start  = 1_700_000_040 * second // a minute begins
)

// refusal is one that a model remembers for ever.
type refusal struct {
	id, at int64
	why    policy.Reason
	wait   int64
}

// runsOf sums up the refusals of an id after since, by minute.
func runsOf(all []refusal, id, since int64) map[int64]Run {
	runs, shadow := map[int64]Run{}, map[int64]Run{}
	for _, r := range all {
		if m := r.at - r.at%minute; r.id == id && r.at > since {
			into := runs
			if r.why == policy.ReasonShadow {
				into = shadow
			}
			into[m] = Run{m, into[m].Refused + 1, r.why, r.wait, r.wait / 3}
		}
	}
	maps.Copy(shadow, runs) // real denials prevail
	return shadow
}

// keyOf and db are the key that an id stands for.
func keyOf(id int64) []byte {
	return fmt.Appendf(nil, "Key %d%s %x", id%10, strings.Repeat("a", int(id%7)*5), id)
}

func db(id int64) uint8 { return uint8(id >> 40 & 1) }

// Nothing is missing that came after Since, and nothing is shown that was not refused.
func TestWhatIsRememberedIsWhatWasRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, now := &Memory{capacity: 1 << rapid.IntRange(3, 6).Draw(t, "most"), keys: keyRing{capacity: 1 << rapid.IntRange(6, 12).Draw(t, "names")}}, start
		latest := int64(0) // time of a refusal
		var all []refusal
		t.Repeat(map[string]func(*rapid.T){
			"refuse": func(t *rapid.T) {
				latest = max(latest, now)
				r := refusal{
					id: rapid.Int64Range(0, 9).Draw(t, "chain") | rapid.Int64Range(0, 3).Draw(t, "high")<<40,
					at: latest, why: policy.Reason(rapid.IntRange(2, 6).Draw(t, "why")), wait: rapid.Int64Range(-1, 1<<43).Draw(t, "wait"),
				}
				m.Add(uint64(r.id), db(r.id), keyOf(r.id), now, Denial{r.why, r.wait, r.wait / 3})
				all = append(all, r)
			},
			"find": func(t *rapid.T) {
				part := rapid.SampledFrom([]string{"k", "KEY 1", "00", "aa", "Ä"}).Draw(t, "part")
				for in := range uint8(2) {
					last, found := latest+1, map[string]Run{}
					since := m.Find(in, []byte(part), func(key []byte, got Run) bool {
						if _, twice := found[string(key)]; twice || got.Minute > last {
							t.Fatalf("%q is found twice or after an older one: %+v", key, got)
						}
						last, found[string(key)] = got.Minute, got
						return true
					})
					for chain := range int64(10) {
						for high := range int64(4) {
							id := chain | high<<40
							key := string(keyOf(id))
							fits := db(id) == in && strings.Contains(strings.ToLower(key), strings.ToLower(part))
							got, there := found[key]
							if (there && !(fits && got == m.Of(uint64(id), 1)[0])) || (fits && !there && len(runsOf(all, id, since)) > 0) {
								t.Fatalf("%q in database %d: found %q %v %+v, since %d", part, in, key, there, got, since)
							}
						}
					}
				}
			},
			"wait":    func(t *rapid.T) { now += rapid.Int64Range(1, 100*second).Draw(t, "ns") },
			"go back": func(t *rapid.T) { now -= rapid.Int64Range(1, 200*second).Draw(t, "ns") },
			"": func(t *rapid.T) {
				if m.Since() > latest {
					t.Fatalf("the memory is complete since %d, which is later than %d", m.Since(), latest)
				}
				for chain := range int64(10) {
					for high := range int64(4) {
						id := chain | high<<40
						full, least := runsOf(all, id, 0), runsOf(all, id, m.Since())
						last := latest + 1
						for _, got := range m.Of(uint64(id), 1000) {
							want, fewest := full[got.Minute], least[got.Minute]
							switch shadow := got.Reason == policy.ReasonShadow; {
							case shadow && got.Minute <= m.Since() && (fewest.Refused == 0 || fewest.Reason == policy.ReasonShadow):
								// The real denials of this minute may have had to make room.
								want = runsOf(slices.DeleteFunc(slices.Clone(all), func(r refusal) bool { return r.why != policy.ReasonShadow }), id, 0)[got.Minute]
							case !shadow && fewest.Reason == policy.ReasonShadow:
								fewest.Refused = 0 // they are from before Since, and still known
							}
							if n := got.Refused; n < max(1, fewest.Refused) || n > want.Refused {
								t.Fatalf("id %x: %+v, want %+v", id, got, want)
							}
							want.Refused = got.Refused
							if got != want || got.Minute >= last {
								t.Fatalf("id %x: %+v after a run at %d, want %+v", id, got, last, want)
							}
							last = got.Minute
							delete(least, got.Minute)
						}
						if len(least) > 0 {
							t.Fatalf("id %x lacks %v, though nothing should be missing after %d", id, least, m.Since())
						}
					}
				}
			},
		})
	})
}

// bytes is the memory that m holds.
func (m *Memory) bytes() int {
	return cap(m.runs)*int(unsafe.Sizeof(run{})) + cap(m.index)*2 + cap(m.keys.ring)
}

func TestAFloodOfKeysStaysWithinTheBound(t *testing.T) {
	held, key := 0, []byte("api:user:123456")
	for range 64 {
		m := New(64)
		for i := range uint64(20_000) {
			m.Add(i*0x9e3779b97f4a7c15, 0, key, start, Denial{policy.ReasonQuota, 1, 50})
		}
		held += m.bytes()
		if m.Since() != start {
			t.Fatalf("runs were lost in this minute, and the memory is said to be complete since %d", m.Since())
		}
	}
	if held != 37<<20 {
		t.Errorf("a flood takes %d bytes, want 37 MiB", held)
	}
	m := New(64)
	m.Add(1, 0, []byte("k"), start, Denial{policy.ReasonQuota, 1, 50})
	if got := m.bytes(); got > 600 {
		t.Errorf("one refusal takes %d bytes", got)
	}
	m.Reset()
	if m.bytes() != 0 || m.Of(1, 10) != nil {
		t.Error("a reset leaves something")
	}
}

func TestAFloodByOneKeyPushesNobodyOut(t *testing.T) {
	m := New(1024)
	m.Add(1, 0, []byte("k"), start, Denial{policy.ReasonBanned, 7, 50})
	const minutes = 100
	for i := range minutes * 1000 {
		m.Add(2, 0, []byte("flood"), start+int64(i)*minute/1000, Denial{policy.ReasonQuota, 1, 50})
	}
	if got := m.Of(1, 10); len(got) != 1 || got[0] != (Run{start, 1, policy.ReasonBanned, 7, 50}) || m.Since() != 0 {
		t.Errorf("the other key has %+v, and all is remembered since %d", got, m.Since())
	}
	if got := m.Of(2, 1000); len(got) != minutes || got[99] != (Run{start, 1000, policy.ReasonQuota, 1, 50}) {
		t.Errorf("the flood has %d runs, want one a minute", len(got))
	}
	if got := m.Of(2, 3); len(got) != 3 || got[0].Minute != start+(minutes-1)*minute {
		t.Errorf("the latest three runs are %+v", got)
	}
}

func TestRefusalsDoNotAllocate(t *testing.T) {
	m, now, id, key := New(1024), start, uint64(0), []byte("api:user:123456")
	add := func() {
		id, now = id+1, now+second/10
		m.Add(id%700*0x9e3779b97f4a7c15, 0, key, now, Denial{policy.ReasonQuota, 1, 50})
	}
	for range 5000 {
		add()
	}
	if n := testing.AllocsPerRun(5000, add); n != 0 {
		t.Errorf("%v allocations a refusal, want 0", n)
	}
}
