//go:build !race

package revision

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Each step is a report and the adoption that it leads to, if any. "a=F" is node a with the file F, "a=!" has an invalid
// file, "a=!!" has started with one, and "a=" has no option. A step ">F" is the adoption of F, and ">" the end of the files.
// "apply" and "remove" are those commands.
func TestMajority(t *testing.T) {
	const founded = "a=F b=F >F c=F "
	for name, c := range map[string]struct{ voters, steps string }{
		"a single node":                     {"a", "a=F >F a=F a=G >G a=! a=G a=!! a=G a=F >F a= >"},
		"the first report is no majority":   {"abc", "a=G b=F c=F >F"},
		"three files":                       {"abc", "a=F b=G c=H c=G >G"},
		"a rolling edit":                    {"abc", founded + "c=G a=G >G b=G"},
		"a rollback halfway":                {"abc", founded + "a=G b=G >G b=F a=F >F"},
		"a restart is no edit":              {"abc", founded + "a=G b=G >G c=F c=F"},
		"one stale node and one downgrade":  {"abc", founded + "a=G b=G >G a=F c=F c=!! c=F"},
		"an invalid file supports nothing":  {"abc", founded + "a=G a=! b=G a=G >G"},
		"a minority's edit is overtaken":    {"abcde", "a=F b=F c=F >F d=F e=F a=X b=X c=G d=G e=G >G c=X"},
		"two of four":                       {"abcd", "a=F b=F c=F >F d=F a=G b=G c=G >G"},
		"only those with the option count":  {"abc", "a=F b= c= >F a=G >G"},
		"the option ends on the last voter": {"abc", founded + "a= b= c= > a=F >F"},
		"old options after an apply":        {"abc", founded + "apply a= b= c= > a= c=F c=G >G"},
		"options after a removal":           {"abc", founded + "apply a= b= c= > remove a= > c=F >F"},
		"others than voters do not count":   {"abc", founded + "x=G y=G a=G"},
	} {
		t.Run(name, func(t *testing.T) {
			s, paths := Decode(nil), map[string]string{}
			var got []string
			for step := range strings.FieldsSeq(c.steps) {
				id, file, isReport := strings.Cut(step, "=")
				if step == "apply" || step == "remove" {
					s.Current = Revision{Number: 1, Documents: map[Kind]Ref{Rules: map[string]Ref{"apply": {"A", "A", FromApply}}[step]}}
					got = append(got, step)
				}
				if !isReport {
					continue
				}
				r := Report{Seq: s.Reports[id].Seq, Files: map[Kind]FileReport{}}
				switch file {
				case "!":
					r.Files[Rules] = FileReport{Digest: paths[id], Error: "invalid"}
				case "!!":
					r.Files[Rules] = FileReport{Error: "invalid"}
				case "":
				default:
					r.Files[Rules], paths[id] = FileReport{Digest: file}, file
				}
				if !s.Record(id, r, time.Now()) || !s.Has(id, r) {
					t.Fatalf("%s is not recorded", step)
				}
				got = append(got, step)
				for k, digest := range s.Pending(strings.Split(c.voters, "")) {
					s.Adopt(k, digest, time.Now())
					got = append(got, ">"+digest)
				}
				set := new(policy.Set).Edit()
				s.Save(set)
				s = Decode(set.Attachments())
			}
			if got := strings.Join(got, " "); got != c.steps {
				t.Errorf("got  %s\nwant %s", got, c.steps)
			}
		})
	}
}

func TestADelayedReportUndoesNothing(t *testing.T) {
	s := Decode(nil)
	file := func(seq uint64, digest string) Report {
		return Report{Seq: seq, Files: map[Kind]FileReport{Rules: {Digest: digest}}}
	}
	if !s.Record("a", file(0, "new"), time.Now()) || s.Record("a", file(0, "old"), time.Now()) || !s.Has("a", file(0, "new")) {
		t.Errorf("%+v", s.Reports)
	}
}

func commit(t *testing.T, set *policy.Set, d Draft) *State {
	t.Helper()
	if err := Decode(set.Attachments()).Commit(set, &d); err != nil {
		t.Fatal(err)
	}
	return Decode(set.Attachments())
}

func document(k Kind, text []byte) map[Kind]*Document {
	return map[Kind]*Document{k: {Kind: k, Files: []File{{"f", text}}, Digest: fmt.Sprintf("%.8x", text)}}
}

func TestHistoryIsBounded(t *testing.T) {
	fillHistory(t, historyCase{size: 8, revisions: 40, kept: maxKeptRevisions})
}

type historyCase struct{ size, revisions, kept int }

func fillHistory(t *testing.T, cases ...historyCase) {
	for _, c := range cases {
		set, random := new(policy.Set).Edit(), rand.NewChaCha8([32]byte{})
		commit(t, set, Draft{Documents: document(EnvoyRules, []byte("constant"))})
		texts := map[uint64][]byte{}
		var s *State
		for range c.revisions {
			text := make([]byte, c.size)
			_, _ = random.Read(text)
			d := Draft{Documents: document(Rules, text)}
			if err := d.Documents[Rules].Check(); err != nil {
				t.Fatal(err)
			}
			s = commit(t, set, d)
			texts[s.Current.Number] = text
		}
		// The head, the list, the constant document and one for each revision.
		all, stored := s.History(), len(maps.Collect(set.Attachments().All()))
		if len(all) != c.kept || stored != 3+c.kept {
			t.Fatalf("%+v: %d revisions in %d attachments", c, len(all), stored)
		}
		for _, r := range all {
			for k, want := range map[Kind][]byte{Rules: texts[r.Number], EnvoyRules: []byte("constant")} {
				if files, err := Unpack(s.Packed(k, r.Documents[k])); err != nil || !reflect.DeepEqual(files, []File{{"f", want}}) {
					t.Errorf("%+v: %s of revision %d: %v", c, k, r.Number, err)
				}
			}
		}
		if _, err := s.Find(all[0].Number - 1); !strings.Contains(fmt.Sprint(err), fmt.Sprintf("has revisions %d to %d", all[0].Number, c.revisions+1)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAPolicyIsRetiredWhileARollbackCanRestoreIt(t *testing.T) {
	set := new(policy.Set).Edit()
	commit(t, set, Draft{Documents: document(Policies, []byte("1")), Policies: []policy.Policy{{Name: "api"}}})
	commit(t, set, Draft{Documents: document(Policies, []byte("2"))})
	for n := range maxKeptRevisions + 1 {
		s := commit(t, set, Draft{Documents: document(Rules, fmt.Append(nil, n))})
		if first, retired := s.History()[0].Number, set.Retired([]byte("api")) != nil; retired != (first <= 2) {
			t.Fatalf("from revision %d on: retired is %t", first, retired)
		}
	}
}

func TestAHeadOfALaterFormatIsAnError(t *testing.T) {
	set := new(policy.Set).Edit()
	set.Attach(headName, `{"format":2}`)
	if s := Decode(set.Attachments()); !strings.Contains(fmt.Sprint(s.Err), "newer version") {
		t.Error(s.Err)
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add((&Document{Files: []File{{"a.yaml", []byte("domain: a\n")}, {"", nil}}}).Packed())
	f.Add("\x01")
	f.Fuzz(func(t *testing.T, packed string) {
		files, err := Unpack(packed)
		if err != nil {
			return
		}
		if again, err := Unpack((&Document{Files: files}).Packed()); err != nil || !reflect.DeepEqual(files, again) {
			t.Errorf("%q, then %q, %v", files, again, err)
		}
	})
}

func TestUnpackAndCheckHaveTheSameBounds(t *testing.T) {
	many := &Document{Kind: EnvoyRules, Files: make([]File, maxFiles+1)}
	if files, err := Unpack(many.Packed()); err == nil || many.Check() == nil {
		t.Errorf("%d bytes are unpacked to %d files", len(many.Packed()), len(files))
	}
	// A file in UTF-16 is stored as UTF-8, which can be longer than other nodes parse.
	if (&Document{Kind: Rules, Files: []File{{"a", make([]byte, MaxFile+1)}}}).Check() == nil {
		t.Error("a file that no node can parse passes")
	}
}
