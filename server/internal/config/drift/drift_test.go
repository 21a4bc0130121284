package drift

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// observe makes an Observation at the start. Each word is a node and its rules file, as in "a=F". A capital name is a node
// without a vote, "a=" has no option, "a=F*" has changed since the adoption, and "a=F!" is invalid now. "/U" adds users.
func observe(adopted, inForce, nodes string) control.Observation {
	set := new(policy.Set).Edit()
	revision.Decode(nil).Save(set)
	o := control.Observation{State: revision.Decode(set.Attachments()), Now: start}
	if adopted != "" {
		o.State.Adopted[revision.Rules] = revision.Adoption{Digest: adopted}
	}
	if inForce != "" {
		o.State.Current.Documents = map[revision.Kind]revision.Ref{revision.Rules: {Digest: inForce, ID: inForce, Source: revision.FromApply}}
	}
	for word := range strings.FieldsSeq(nodes) {
		name, file, _ := strings.Cut(word, "=")
		n := control.Node{ID: name, Name: name, Votes: name[0] >= 'a', Seq: 1, UsersSince: start}
		file, n.Users, _ = strings.Cut(file, "/")
		if file != "" {
			f := revision.FileReport{Path: "r.yaml", Digest: file[:1], Changed: strings.Contains(file, "*"), Since: start}
			if strings.Contains(file, "!") {
				f.Error = "r.yaml:1: wrong"
			}
			n.Files = map[revision.Kind]revision.FileReport{revision.Rules: f}
		}
		if n.Votes {
			o.Voters = append(o.Voters, name)
		}
		o.Nodes, o.State.Reports[name] = append(o.Nodes, n), n.Report
	}
	return o
}

// brief has each finding's cause, "!" if it is a problem, and its nodes.
func brief(s *Status) string {
	var all []string
	for _, f := range s.Findings {
		all = append(all, strings.Join(append([]string{string(f.Cause) + map[bool]string{true: "!"}[f.Problem]}, f.Nodes...), " "))
	}
	return strings.Join(all, "; ")
}

func TestFindings(t *testing.T) {
	for name, c := range map[string]struct{ adopted, inForce, nodes, atOnce, later string }{
		"all agree":                     {"F", "F", "a=F b=F c= X=F Y=", "", ""},
		"an outdated file":              {"G", "G", "a=G b=F c=G", "differs b", "differs! b"},
		"a minority's edit":             {"F", "F", "a=F b=G* c=F", "no_majority b", "no_majority! b"},
		"three files":                   {"", "", "a=F* b=G* c=H*", "no_majority a b c", "no_majority! a b c"},
		"a majority that waits":         {"F", "F", "a=G* b=G* c=F", "pending a b", "pending! a b"},
		"an invalid file":               {"F", "F", "a=F b=G! c=F X=F!", "invalid! b X", "invalid! b X"},
		"another shard":                 {"F", "F", "X=G* a=F", "no_vote X", "no_vote! X"},
		"rules on another shard only":   {"", "", "a= X=F* Y=F*", "no_vote X Y", "no_vote X Y"},
		"different rules there":         {"", "", "a= X=F* Y=G*", "no_vote X Y", "no_vote! X Y"},
		"an applied document":           {"F", "G", "a=F b=F c=F", "applied", "applied"},
		"a file like the applied one":   {"F", "G", "a=G* b=F c=F", "applied", "applied"},
		"a removed document":            {"F", "", "a=F", "applied", "applied"},
		"applied without files":         {"", "G", "a= b=", "", ""},
		"other users, and none":         {"", "", "a=/U b=/U c=/V X= Y=/U", "users c; users X", "users! c; users! X"},
		"users on a minority":           {"", "", "a= b= c=/U X=/U Y=/U", "users c X Y", "users! c X Y"},
		"voters that disagree on users": {"", "", "a=/U b=/V X=/U", "users a b", "users! a b"},
	} {
		t.Run(name, func(t *testing.T) {
			o := observe(c.adopted, c.inForce, c.nodes)
			for after, want := range map[time.Duration]string{0: c.atOnce, Grace - 1: c.atOnce, Grace: c.later} {
				o.Now = start.Add(after)
				if got := brief(new(Monitor).Check(o, Rules{})); got != want { // a new Monitor, as after a restart
					t.Errorf("after %v: %q, want %q", after, got, want)
				}
			}
		})
	}
}

func TestWhenADifferenceBegins(t *testing.T) {
	for name, c := range map[string]struct {
		before          string // the file that was adopted before F
		loaded, adopted time.Time
		begins          time.Duration
	}{
		"at the edit":                    {"E", start.Add(-time.Minute), start.Add(-time.Hour), -time.Minute},
		"not at a further adoption":      {"E", start.Add(-2 * time.Minute), start.Add(-time.Minute), -2 * time.Minute},
		"at the adoption":                {"G", start.Add(-time.Hour), start.Add(-time.Minute), -time.Minute},
		"when it is seen, if not stored": {"E", time.Time{}, start.Add(-time.Hour), 0},
		"despite a leader's wrong clock": {"E", start.Add(time.Hour), start.Add(-time.Hour), 0},
	} {
		var m Monitor
		o := observe("F", "F", "a=G b=F c=F")
		o.Nodes[0].Files[revision.Rules] = revision.FileReport{Digest: "G", Since: c.loaded}
		o.State.Reports = map[string]revision.Report{"a": o.Nodes[0].Report}
		o.State.Adopted[revision.Rules], o.State.Current.Documents = revision.Adoption{Digest: c.before}, nil
		o.State.Adopt(revision.Rules, "F", c.adopted)
		for _, after := range []time.Duration{0, c.begins + Grace - 1, c.begins + Grace} {
			o.Now = start.Add(after)
			if f := m.Check(o, Rules{}).Findings[0]; f.Problem != (after == c.begins+Grace) || !f.Since.Equal(start.Add(c.begins)) {
				t.Errorf("%s, after %v: %+v", name, after, f)
			}
		}
	}
}

func TestWhatKeepsARevisionFromWorkingIsAProblemAtOnce(t *testing.T) {
	o := observe("F", "F", "a=F b=F")
	o.State.Refused, o.Nodes[1].Trouble = "too many policies", "unknown field"
	if s := new(Monitor).Check(o, Rules{}); brief(s) != "refused!; unenforced! b" || s.Findings[0].Detail != o.State.Refused || s.Findings[1].Detail != "unknown field" {
		t.Errorf("%+v", s)
	}
	o = observe("", "", "a=F*")
	o.State.Err, o.Unstored = errors.New("format 2"), true
	if got := brief(new(Monitor).Check(o, Rules{})); got != "unreadable!" {
		t.Error(got)
	}
}

func TestALongWaitForTheFirstRevisionIsNoProblem(t *testing.T) {
	var m Monitor
	o := observe("", "", "a=F*/U")
	o.State, o.Voters, o.Unstored = revision.Decode(nil), []string{"a", "b", "c"}, true
	for _, o.Now = range []time.Time{start, start.Add(time.Hour)} {
		if got := brief(m.Check(o, Rules{})); got != "unreported" {
			t.Error(got)
		}
	}
}

func TestTheOutputIsBoundedAndPrintable(t *testing.T) {
	var nodes string
	for i := range 300 {
		nodes += fmt.Sprintf("n%d=%s ", i, []string{"F!", "G"}[i%2])
	}
	o := observe("F", "F", nodes)
	hostile := "\r\nrevision:9\x1b[2J\u202e\xff" + strings.Repeat("é", 5000)
	o.State.Current.Author = hostile
	for _, n := range o.Nodes {
		f := n.Files[revision.Rules]
		f.Path = hostile
		if f.Error != "" {
			f.Error = n.Name + hostile
		}
		n.Files[revision.Rules] = f
	}
	s := new(Monitor).Check(o, Rules{})
	text, count := s.Revision.Author, 0
	for _, f := range s.Findings {
		text, count = text+f.Title+f.Text+f.Detail+strings.Join(f.Nodes, ","), count+f.Count
	}
	if count != 300 || len(text) > 6000 || strings.ContainsAny(text, "\r\n\x1b\u202e\ufffd") || !strings.Contains(text, "n19 and 140 more") {
		t.Errorf("%d nodes in %d bytes: %q", count, len(text), text)
	}
	if f := s.Findings[0]; !f.Self || !strings.HasPrefix(f.Detail, "n0?") {
		t.Errorf("this node's error is not shown: %+v", f)
	}
}

func TestRulesAreComparedOnlyAfterAChange(t *testing.T) {
	text := "rules:\n"
	for i := range 200 {
		text += fmt.Sprintf("- {match: {path: /%d}, policy: p%[1]d}\n", i)
	}
	doc, err := rules.Parse(revision.Rules, []revision.File{{Name: "r.yaml", Text: []byte(text)}})
	if err != nil {
		t.Fatal(err)
	}
	var m Monitor
	sidecar, in := control.Observation{State: revision.Decode(nil)}, Rules{Requests: doc}
	if s := m.Check(sidecar, in); len(s.Findings) > 0 {
		t.Errorf("before the policies are known: %+v", s)
	}
	in.Policies = new(policy.Set)
	if s := m.Check(sidecar, in); s.RulesWithoutPolicy != 200 || len(s.Findings) != 1 || !strings.Contains(s.Findings[0].Text, `r.yaml:11 (policy "p9") and 190 more`) {
		t.Errorf("%+v", s)
	}
	if n := testing.AllocsPerRun(10, func() { m.Check(sidecar, in) }); n > 10 {
		t.Errorf("%v allocations", n)
	}
}

func TestUserDigestsBeginWithTheMajoritys(t *testing.T) {
	for nodes, want := range map[string][]string{"a=/V b=/U c=/U X=": {"U", "V", ""}, "a=/V b=/U": {"V", "U"}, "a=": {""}} {
		if got := UserDigests(observe("", "", nodes)); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", nodes, got, want)
		}
	}
}

func TestASingleServerHearsOfNoVoters(t *testing.T) {
	for nodes, want := range map[string]string{"a=F": "until this node loads", "a=F b=F": "until most voters load"} {
		for _, inForce := range []string{"G", ""} {
			if f := new(Monitor).Check(observe("F", inForce, nodes), Rules{}).Findings[0]; !strings.Contains(f.Text, want) {
				t.Errorf("%s: %s", nodes, f.Text)
			}
		}
	}
}
