package data

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
)

// model is a value as a plain list of rows in order.
type model struct {
	typ  Type
	rows []Row

	inserted []string // the texts of a hash or set, as Redis lists them; valid if listpack is set
	listpack bool     // Redis would still keep the value as a listpack or an intset
	intset   bool
}

// newModel returns an empty model. If keepsOrder is set, it also follows the insertion order.
func newModel(typ Type, keepsOrder bool) *model {
	return &model{typ: typ, listpack: keepsOrder && (typ == Hash || typ == Set), intset: typ == Set}
}

// recordInsertion adds a new field or member to the insertion order.
func (m *model) recordInsertion(text string) {
	m.dropRemovedTexts()
	m.inserted = append(m.inserted, text)
	m.listpack = m.listpack && len(m.inserted) <= maxListpackRows
	_, isInteger := ParseInt([]byte(text))
	m.intset = m.intset && isInteger
	if m.intset {
		slices.SortFunc(m.inserted, func(a, b string) int {
			x, _ := strconv.Atoi(a)
			y, _ := strconv.Atoi(b)
			return cmp.Compare(x, y)
		})
	}
}

func (m *model) dropRemovedTexts() {
	m.inserted = slices.DeleteFunc(m.inserted, func(text string) bool { return m.find(text) < 0 })
}

func (m *model) checkOrder(t rapid.TB, v *Value) {
	m.dropRemovedTexts()
	var got []string
	v.EachInOrder(func(r *Row) { got = append(got, string(r.Text)) })
	if !slices.Equal(got, m.inserted) {
		t.Fatalf("the order is %.20q, want %.20q", got, m.inserted)
	}
}

func (m *model) find(text string) int {
	return slices.IndexFunc(m.rows, func(r Row) bool { return string(r.Text) == text })
}

func (m *model) put(r Row) (added bool) {
	i := m.find(string(r.Text))
	if i >= 0 {
		if m.typ == Set {
			return false
		}
		m.rows = slices.Delete(m.rows, i, i+1)
	} else if m.listpack {
		m.recordInsertion(string(r.Text))
	}
	at, _ := slices.BinarySearchFunc(m.rows, r, func(a, b Row) int {
		if m.typ == SortedSet && a.Score != b.Score {
			return cmp.Compare(a.Score, b.Score)
		}
		return bytes.Compare(a.Text, b.Text)
	})
	m.rows = slices.Insert(m.rows, at, r)
	return i < 0
}

func show(r Row) string { return fmt.Sprintf("%v %.99q %.99q", r.Score, r.Text, r.Value) }

func same(a, b Row) bool {
	return a.Score == b.Score && bytes.Equal(a.Text, b.Text) && bytes.Equal(a.Value, b.Value)
}

func (m *model) check(t rapid.TB, v *Value) {
	if v.Len() != len(m.rows) {
		t.Fatalf("%d rows, want %d", v.Len(), len(m.rows))
	}
	checkTree(t, &v.rows)
	checkTree(t, &v.index)
	if v.index.node != nil && v.index.n != v.rows.n {
		t.Fatalf("the index has %d of %d rows", v.index.n, v.rows.n)
	}
	i := 0
	v.Each(0, len(m.rows), false, func(r *Row) {
		if !same(*r, m.rows[i]) {
			t.Fatalf("row %d is %s, want %s", i, show(*r), show(m.rows[i]))
		}
		i++
	})
	v.Each(len(m.rows)-1, len(m.rows), true, func(r *Row) {
		i--
		if !same(*r, m.rows[i]) {
			t.Fatalf("backwards, row %d is %s, want %s", i, show(*r), show(m.rows[i]))
		}
	})
	if i != 0 {
		t.Fatalf("%d rows were not shown", i)
	}
	if m.listpack {
		m.checkOrder(t, v)
	}
}

// TestModel does the same to a value, to a copy that follows its changes, and to a plain
// list; and a copy that was taken on the way stays as it was.
func TestModel(t *testing.T) { compareValueWithModel(t, checkSome) }

func compareValueWithModel(t *testing.T, checkProperty func(rapid.TB, func(*rapid.T))) {
	texts := rapid.OneOf(
		rapid.Custom(func(t *rapid.T) string { return fmt.Sprint("member:", rapid.IntRange(0, 400).Draw(t, "i")) }),
		rapid.Custom(func(t *rapid.T) string { return fmt.Sprint(rapid.IntRange(-20, 120).Draw(t, "integer")) }),
		rapid.Custom(func(t *rapid.T) string { return strings.Repeat("x", rapid.IntRange(0, 300).Draw(t, "n")) }),
	)
	scores := rapid.OneOf(rapid.Float64Range(-3, 3), rapid.Custom(func(t *rapid.T) float64 { return float64(rapid.IntRange(0, 5).Draw(t, "s")) }),
		rapid.SampledFrom([]float64{math.Inf(1), math.Inf(-1), math.MaxFloat64}))
	checkProperty(t, func(t *rapid.T) {
		keepsOrder := rapid.Bool().Draw(t, "keeps order")
		m := newModel(rapid.SampledFrom([]Type{List, Set, SortedSet, Hash}).Draw(t, "type"), keepsOrder)
		var v, follower, earlier Value
		v.KeepOrder = keepsOrder
		v.Open(m.typ, nil)
		follower.Open(m.typ, nil)
		v.Record = true
		var kept *Value
		var keptRows []Row
		for range rapid.IntRange(1, 300).Draw(t, "steps") {
			r := Row{Text: []byte(texts.Draw(t, "text"))}
			switch m.typ {
			case Hash:
				r.Value = []byte(texts.Draw(t, "value"))
			case SortedSet:
				r.Score = scores.Draw(t, "score")
			}
			switch what := rapid.IntRange(0, 12).Draw(t, "what"); {
			case what == 0 && len(m.rows) > 0:
				from := rapid.IntRange(0, len(m.rows)-1).Draw(t, "from")
				n := rapid.IntRange(1, len(m.rows)-from).Draw(t, "n")
				v.Remove(from, n)
				m.rows = slices.Delete(m.rows, from, from+n)
			case what == 1:
				kept, keptRows = v.Copy(), slices.Clone(m.rows)
			case what == 2:
				// As a table does with what lies in a record.
				b, stored := v.Append(nil), v.storedType()
				if v.Len() > 0 {
					if err := Check(stored, b); err != nil {
						t.Fatal(err)
					}
				}
				if err := follower.CanApply(v.Changes); err != nil {
					t.Fatal(err)
				}
				follower.Apply(v.Changes)
				if v.becameOrdered {
					follower.Open(stored, b)
				}
				if !bytes.Equal(b, follower.Append(nil)) {
					t.Fatal("the changes make another value")
				}
				v.Open(stored, b)
				if v.Len() > 0 && rapid.Bool().Draw(t, "kept by a table") {
					var o Object
					o.set(math.MaxInt64, stored, b)
					o.Open(&v)
				}
			case what == 4:
				odds := rapid.IntRange(1, 10).Draw(t, "odds")
				var ranks []int
				var left []Row
				for rank, r := range m.rows {
					if (rank*7+odds)%10 < odds {
						ranks = append(ranks, rank)
					} else {
						left = append(left, r)
					}
				}
				i := 0
				v.Pick(ranks, func(r *Row) {
					if want := m.rows[ranks[i]]; !same(*r, want) {
						t.Fatalf("Pick shows %s, want %s", show(*r), show(want))
					}
					i++
				})
				v.RemoveAll(ranks)
				m.rows = left
			case m.typ == List && what == 3 && len(m.rows) > 0:
				at := rapid.IntRange(0, len(m.rows)-1).Draw(t, "at")
				v.Replace(at, r.Text)
				m.rows[at] = r
			case m.typ == List && what < 8:
				left := rapid.Bool().Draw(t, "left")
				var more [][]byte
				if rapid.Bool().Draw(t, "equal") {
					more = slices.Repeat([][]byte{r.Text}, rapid.SampledFrom([]int{1, 2, 30, 1000, 3000}).Draw(t, "times"))
				} else {
					for i := range rapid.IntRange(1, 50).Draw(t, "more") {
						more = append(more, fmt.Append(nil, "element:", i))
					}
				}
				v.Push(left, more...)
				rows := make([]Row, len(more))
				for i, text := range more {
					rows[i].Text = text
				}
				if left {
					slices.Reverse(rows)
					m.rows = append(rows, m.rows...)
				} else {
					m.rows = append(m.rows, rows...)
				}
			case m.typ == List:
				at := rapid.SampledFrom([]int{0, len(m.rows), len(m.rows) / 2}).Draw(t, "at")
				v.Insert(at, r.Text)
				m.rows = slices.Insert(m.rows, at, r)
			default:
				if got, want := v.Put(&r), m.put(r); got != want {
					t.Fatalf("Put(%s) = %v", show(r), got)
				}
			}
			if size := v.Size(); v.Len() != len(m.rows) || size != len(v.Append(nil)) {
				t.Fatalf("%d rows, %d bytes, want %d, %d", v.Len(), size, len(m.rows), len(v.Append(nil)))
			}
			if m.typ != List {
				text := texts.Draw(t, "wanted")
				want := m.find(text)
				rank, ok := v.Rank([]byte(text))
				if ok != (want >= 0) || (ok && rank != want) {
					t.Fatalf("Rank(%q) = %d, %v, want %d", text, rank, ok, want)
				}
			}
			if m.typ == SortedSet {
				score, equal := scores.Draw(t, "below"), rapid.Bool().Draw(t, "equal")
				want := 0
				for _, r := range m.rows {
					if r.Score < score || (equal && r.Score == score) {
						want++
					}
				}
				if got := v.Below(score, equal); got != want {
					t.Fatalf("Below(%v, %v) = %d, want %d", score, equal, got, want)
				}
			}
		}
		m.check(t, &v)
		if kept != nil {
			(&model{typ: m.typ, rows: keptRows}).check(t, kept)
		}
		b := v.Append(nil)
		earlier.Open(v.storedType(), b)
		m.check(t, &earlier)
		if v.Size() != len(b) {
			t.Fatalf("Size() = %d of %d", v.Size(), len(b))
		}
	})
}

// TestOneChangeNeedsNoPages: a command that changes one row of many must not copy a page.
func TestOneChangeNeedsNoPages(t *testing.T) {
	for _, typ := range []Type{List, Set, SortedSet, Hash} {
		var v Value
		v.Open(typ, nil)
		for i := range 1000 {
			if row := (Row{Text: fmt.Append(nil, "row:", i)}); typ == List {
				v.Insert(i, row.Text)
			} else {
				v.Put(&row)
			}
		}
		var o Object
		o.set(math.MaxInt64, typ, v.Append(nil))
		v.Record = true
		o.Open(&v)
		if typ == List {
			v.Push(true, []byte("new"))
		} else {
			v.Put(&Row{Text: []byte("row:7"), Score: 3})
		}
		v.Len()
		if !v.borrowed {
			t.Errorf("%v: the pages were copied", typ)
		}
	}
}

// TestSmallAllocates nothing: a value in a record is changed in memory that is there.
func TestSmallAllocates(t *testing.T) {
	v := Value{KeepOrder: true}
	v.Open(Hash, nil)
	v.Put(&Row{Text: []byte("tokens"), Value: []byte("10")})
	v.Put(&Row{Text: []byte("last"), Value: []byte("1700000000")})
	b, out := v.Append(nil), make([]byte, 0, 100)
	row := Row{Text: []byte("tokens"), Value: []byte("9.5")}
	if n := testing.AllocsPerRun(100, func() {
		v.Open(Hash|orderedFlag, b)
		v.Get(row.Text)
		v.Put(&row)
		v.Put(&Row{Text: []byte("new")})
		v.EachInOrder(func(*Row) {})
		out = v.Append(out[:0])
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(uint8(Hash), []byte("\x01a\x01b"), []byte("\x00\x01\x00"))
	f.Add(uint8(SortedSet), []byte("\x00\x00\x00\x00\x00\x00\x00\x00\x01b"), []byte("\x00\x01\x00"))
	f.Add(uint8(List), []byte("\x01a"), []byte("\x01\x00\x00\x07\x02\x01b"))
	f.Add(uint8(Set|orderedFlag), []byte("\x04\x01\x00\x00\x00\x01a\x01b"), []byte("\x00\x01\x04\x01A\x01B"))
	f.Add(uint8(String), []byte("a"), []byte("\x00\x01\x00"))
	f.Fuzz(func(t *testing.T, typ uint8, b, changes []byte) {
		if Check(Type(typ), b) != nil {
			return
		}
		var v Value
		v.Open(Type(typ), b)
		if got := v.Append(nil); !bytes.Equal(got, b) {
			t.Fatalf("%x became %x", b, got)
		}
		if v.CanApply(changes) == nil {
			v.Apply(changes)
			if v.Size() < 1<<20 { // a run is a few bytes
				v.Append(nil)
				v.EachInOrder(func(*Row) {})
			}
		}
	})
}

func BenchmarkSlidingLog(b *testing.B) {
	for _, n := range []int{10, 100, 1000, 10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var v Value
			v.Open(SortedSet, nil)
			text := []byte("1700000000000-abcdef")
			at := 0
			add := func() {
				at++
				copy(text, fmt.Appendf(text[:0], "%013d", at))
				v.Put(&Row{Score: float64(at), Text: text[:20]})
			}
			for range n {
				add()
			}
			b.ReportAllocs()
			for b.Loop() {
				v.Remove(0, v.Below(float64(at-n+1), true))
				add()
			}
		})
	}
}

func BenchmarkHash(b *testing.B) {
	v := Value{KeepOrder: true}
	v.Open(Hash, nil)
	v.Put(&Row{Text: []byte("tokens"), Value: []byte("10")})
	v.Put(&Row{Text: []byte("last"), Value: []byte("1700000000")})
	in, out := v.Append(nil), make([]byte, 0, 100)
	row := Row{Text: []byte("tokens"), Value: []byte("9.5")}
	for b.Loop() {
		v.Open(Hash|orderedFlag, in)
		v.Get(row.Text)
		v.Put(&row)
		out = v.Append(out[:0])
	}
}

// TestGrowBy changes Objects of all types, and fails when one grows more than GrowBy has said,
// or needs memory to become smaller.
func TestGrowBy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var o Object
		v := Value{Record: true, KeepOrder: rapid.Bool().Draw(t, "keeps order")}
		typ := rapid.SampledFrom([]Type{List, Set, SortedSet, Hash}).Draw(t, "type")
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			if o.typ == 0 {
				v.Open(typ, nil)
			} else {
				o.Open(&v)
			}
			removes := v.Len() > 1 && rapid.IntRange(0, 2).Draw(t, "what") == 0
			if removes {
				v.Remove(0, rapid.IntRange(1, v.Len()-1).Draw(t, "n"))
			} else {
				for range rapid.IntRange(1, 100).Draw(t, "more") {
					row := Row{Text: fmt.Append(nil, "member:", rapid.IntRange(0, 999).Draw(t, "i"))}
					switch {
					case typ != List:
						v.Put(&row)
					case len(row.Text) < 10:
						v.Push(true, slices.Repeat([][]byte{row.Text}, 100)...)
					default:
						v.Insert(0, row.Text)
					}
				}
			}
			c := limit.Change{Data: AppendChange(nil, &v, Forever)}
			before, most := o.Bytes(), o.GrowBy(&c)
			o.Change(&c)
			if o.Bytes()-before > most {
				t.Fatalf("%d bytes became %d, GrowBy said %d", before, o.Bytes(), most)
			}
			if removes && most > 0 {
				t.Fatalf("to remove rows takes %d bytes", most)
			}
		}
	})
}

// checkSome is rapid.Check with a tenth of the sequences, for a property that the integration tier checks with all of them.
// RAPID_CHECKS, which make test-slow sets, is not reduced.
func checkSome(t rapid.TB, property func(*rapid.T)) {
	if os.Getenv("RAPID_CHECKS") == "" {
		checks := flag.Lookup("rapid.checks").Value
		all := checks.(flag.Getter).Get().(int)
		_ = checks.Set(strconv.Itoa(max(1, all/10)))
		defer func() { _ = checks.Set(strconv.Itoa(all)) }()
	}
	rapid.Check(t, property)
}
