package rules

import (
	"bytes"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// writePolicies writes a policies file with one fixed window, of a limit.
func writePolicies(t *testing.T, path, limit string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("policies:\n  api: {fixed-window: {limit: "+limit+", period: 1h}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestTheFileThatWasReadLastCounts has a node whose clock is an hour ahead apply a file
// first: later ones are not to be lost, and where one does not count the log says so.
func TestTheFileThatWasReadLastCounts(t *testing.T) {
	var log bytes.Buffer
	path := filepath.Join(t.TempDir(), "policies.yaml")
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	limit := func() int64 {
		tx := ks.Begin(0)
		defer tx.End()
		return tx.Policy([]byte("api")).Limit.A
	}
	source := func(text string, alone bool) *Source {
		t.Helper()
		writePolicies(t, path, text)
		s, err := Open(path, alone, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	begin := func(s *Source) {
		tx := ks.Begin(0)
		defer tx.End()
		_ = s.Begin(tx)
	}
	ahead := source("1", false)
	ahead.file.Load().at = time.Now().Add(time.Hour)
	begin(ahead)

	other := source("2", false)
	begin(other)
	if limit() != 1 || !strings.Contains(log.String(), "another node loaded a different file more recently") {
		t.Errorf("the limit is %d, the log\n%s", limit(), &log)
	}
	decides := local.New(ks, local.NewClockFrom(nil, 0), nil)
	writePolicies(t, path, "3")
	_ = other.Load(t.Context(), watch.Attempt{Trigger: watch.Signal}, decides)
	if limit() != 3 {
		t.Errorf("after SIGHUP the limit is %d, the log\n%s", limit(), &log)
	}
	begin(source("4", true))
	if limit() != 4 {
		t.Errorf("a single node started anew has the limit %d", limit())
	}

	// A file that is refused is not said to count.
	tx := ks.Begin(0)
	full := []policy.Policy{tx.Policy([]byte("api")).Policy}
	for i := range engine.MaxPolicies - 1 {
		p := full[0]
		p.Name = "p" + strconv.Itoa(i)
		full = append(full, p)
	}
	if _, err := tx.ApplyPolicies(full, engine.PolicyFile{Hash: "full", Read: math.MaxInt64}); err != nil {
		t.Fatal(err)
	}
	tx.ReleasePolicies()
	tx.End()
	log.Reset()
	if err := os.WriteFile(path, []byte("policies:\n  api: {fixed-window: {limit: 5, period: 1h}}\n  more: {fixed-window: {limit: 5, period: 1h}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_ = other.Load(t.Context(), watch.Attempt{Trigger: watch.Signal}, decides)
	if _, failing := other.State(); !failing || limit() != 4 || strings.Contains(log.String(), "in force") {
		t.Errorf("failing %t, the limit is %d, the log\n%s", failing, limit(), &log)
	}
}

func TestAnotherAlgorithmInTheFileIsLogged(t *testing.T) {
	s, path := newSynced(t), filepath.Join(t.TempDir(), "policies.yaml")
	writePolicies(t, path, "1")
	source, err := Open(path, true, slog.New(slog.NewTextHandler(&s.log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	p, _ := parseInlinePolicy([]byte("sliding-log:1:1h"))
	p.Name = "api"
	_ = s.ks.Begin(0).SetPolicy(p)
	for _, limit := range []string{"2", "3"} {
		writePolicies(t, path, limit)
		_ = source.Load(t.Context(), watch.Attempt{Trigger: watch.Signal}, local.New(s.ks, local.NewClockFrom(nil, 0), nil))
	}
	if strings.Count(s.log.String(), "algorithm has changed") != 1 {
		t.Errorf("want one warning:\n%s", &s.log)
	}
}

// In a cluster, the file may be that of a new leader which has missed an edit.
func TestAPolicyThatTheFileOmitsStays(t *testing.T) {
	s, path := newSynced(t), filepath.Join(t.TempDir(), "policies.yaml")
	for _, name := range []string{"api", "web"} {
		if err := os.WriteFile(path, []byte("policies:\n  "+name+": {fixed-window: {limit: 5, period: 1h}}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		source, err := Open(path, true, slog.New(slog.NewTextHandler(&s.log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		tx := s.ks.Begin(0)
		if err := source.Begin(tx); err != nil {
			t.Fatal(err)
		}
		tx.End()
	}
	if omitted := revision.Omitted(s.ks.Begin(0).PolicySet()); len(omitted) != 1 || omitted[0] != "api" {
		t.Errorf("the omitted policies are %q, want api", omitted)
	}
	if log := s.log.String(); strings.Count(log, "level=WARN") != 1 || !strings.Contains(log, "omits policies") {
		t.Errorf("want one warning:\n%s", log)
	}
}

// The wall clock was an hour ahead when the file in force was read, and has been set back since.
func TestAFileReadAfterAClockCorrectionCounts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "policies.yaml")
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	open := func(limit string) *Source {
		t.Helper()
		writePolicies(t, path, limit)
		s, err := Open(path, false, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	limitUnder := func(s *Source) int64 {
		t.Helper()
		tx := ks.Begin(0)
		defer tx.End()
		if err := s.Begin(tx); err != nil {
			t.Fatal(err)
		}
		return tx.Policy([]byte("api")).Limit.A
	}
	before := open("1")
	before.file.Load().at = time.Now().Add(59 * time.Minute)
	limitUnder(before)

	ks.SetAhead(int64(time.Hour))
	outdated := open("2")
	outdated.file.Load().at = time.Now().Add(-2 * time.Minute)
	if got := limitUnder(outdated); got != 1 {
		t.Errorf("under a file that was read earlier, the limit is %d", got)
	}
	if got := limitUnder(open("3")); got != 3 {
		t.Errorf("after a restart with an edited file, the limit is %d", got)
	}
}
