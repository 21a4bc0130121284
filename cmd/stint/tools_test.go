package main

import (
	"bytes"
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/persist"
)

// awaitText repeats f until its result contains a text. On a busy machine, a shard can seem down for a moment.
func awaitText(t *testing.T, want string, f func() string) {
	t.Helper()
	var got string
	if !testnet.Await(testnet.Patience, func() bool { got = f(); return strings.Contains(got, want) }) {
		t.Fatalf("%.600s, want %.200s", got, want)
	}
}

// wantTool runs a command of the CLI, and wants its exit code and texts in its output.
func wantTool(t *testing.T, code int, args []string, want ...string) {
	t.Helper()
	var out bytes.Buffer
	got := run(&process{args, nil, &out, &out})
	for _, text := range want {
		if got != code || !strings.Contains(out.String(), text) {
			t.Fatalf("%q: exit code %d, want %d and %q:\n%s", args, got, code, text, &out)
		}
	}
}

// stateFolder makes a folder with an empty state in it.
func stateFolder(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	ks, err := engine.New(engine.Options{Track: true})
	if err != nil {
		t.Fatal(err)
	}
	st, err := persist.Open(dir, persist.Options{Interval: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := st.Load(ks); err != nil {
		t.Fatal(err)
	}
	if err := st.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestToolsIgnoreWhatIsSetForTheServer runs them where the server's variables
// are, which is what an exec into its container does.
func TestToolsIgnoreWhatIsSetForTheServer(t *testing.T) {
	dir := stateFolder(t)
	other := file(t, "s.yaml", "dir: "+dir+"\nmax-clients: many\n") // wrong, but not for the tools
	backup := func() string { return filepath.Join(t.TempDir(), "b.db") }
	for _, variable := range []string{
		"STINT_CONFIG=/not/there", "STINT_INTERVAL=x", "STINT_MAX_CLIENTS=x", "STINT_DURABILITY=strict", "STINT_REQUIREPASS_FILE=/not/there",
		"STINT_FILE=x", "STINT_UNKNOWN=x", "STINT_HELP=x", "STINT_VERSION=x", "STINT_KEYS=", "STINT_COMMAND=x",
	} {
		for _, args := range [][]string{{"inspect", dir}, {"backup", "--dir", dir, backup()}, {"version"}, {"help"}} {
			var stdout, stderr bytes.Buffer
			if code := run(&process{args, []string{variable}, &stdout, &stderr}); code != cli.ExitOK || stdout.Len() == 0 || stderr.Len() > 0 {
				t.Errorf("%s stint %q: exit code %d, stderr %q", variable, args, code, stderr.String())
			}
		}
	}

	// Those of their own options they obey.
	for _, environ := range [][]string{{"STINT_DIR=" + dir}, {"STINT_CONFIG=" + other}, {"STINT_DIR=" + dir, "STINT_CONFIG=" + other}} {
		path := backup()
		var stdout, stderr bytes.Buffer
		if code := run(&process{[]string{"backup", path}, environ, &stdout, &stderr}); code != cli.ExitOK {
			t.Errorf("%q: exit code %d, stderr %q", environ, code, stderr.String())
		}
		if _, err := os.Stat(path); err != nil {
			t.Errorf("%q: %v", environ, err)
		}
	}
	for args, want := range map[string]string{"backup x": "--config: the file cannot be read", "inspect x": "STINT_KEYS"} {
		var stdout, stderr bytes.Buffer
		code := run(&process{strings.Fields(args), []string{"STINT_CONFIG=/not/there", "STINT_KEYS=perhaps"}, &stdout, &stderr})
		if code != cli.ExitUsage || !strings.Contains(stderr.String(), want) {
			t.Errorf("%s: exit code %d, stderr %q, want %q", args, code, stderr.String(), want)
		}
	}
}

// TestToolsSayWhatIsWrongAndLeaveNothing gives backup, restore and inspect each what
// they cannot use.
func TestToolsSayWhatIsWrongAndLeaveNothing(t *testing.T) {
	top := t.TempDir()
	path := func(names ...string) string { return filepath.Join(append([]string{top}, names...)...) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"bare", "restored"} {
		must(os.Mkdir(path(dir), 0o700))
	}
	must(os.CopyFS(path("single"), os.DirFS(stateFolder(t))))
	must(os.CopyFS(path("used"), os.DirFS(stateFolder(t))))
	ks, err := engine.New(engine.Options{Track: true})
	must(err)
	used, err := persist.Open(path("used"), persist.Options{})
	must(err)
	_, err = used.Load(ks)
	must(err)
	running, err := used.Start()
	must(err)
	defer func() { must(running.Close(context.Background())) }()
	strict := path("strict", persist.LogFileName)
	must(os.Mkdir(path("strict"), 0o700))
	log, err := persist.OpenLog(strict, persist.LogOptions{})
	must(err)
	must(log.Close())
	restored := path("restored", cluster.ImportFile)
	state, err := persist.OpenState(path("single", persist.FileName))
	must(err)
	var backup bytes.Buffer
	must(cluster.WriteConverted(&backup, state.Latest(), gap.Loss{}, state.Each))
	state.Close()
	whole := backup.Bytes()
	must(os.WriteFile(restored, whole, 0o600))
	must(os.WriteFile(path("cut"), whole[:len(whole)-1], 0o600))
	must(os.WriteFile(path("empty"), nil, 0o600))
	must(os.WriteFile(path("text"), []byte("notes\n"), 0o600))

	before := files(t, top)
	const fresh = "made" // by no command that fails
	for _, x := range []struct{ command, from, to, want string }{
		{"inspect", "none", "", "there is no file or directory"},
		{"inspect", "bare", "", "holds no state.db"},
		{"inspect", "empty", "", "it is empty"},
		{"inspect", "text", "", "is not a state file of stint"},
		{"inspect", "cut", "", "truncated"},
		{"inspect", "strict", "", "stint backup FILE --from ADDR"},
		{"inspect", "strict/raft.db", "", "is the log of a node with durability strict"},
		{"inspect", "used", "", "stop it first"},
		{"backup", "none", fresh, "there is no file or directory"},
		{"backup", "bare", fresh, "holds no state.db"},
		{"backup", "text", fresh, "is not a state file of stint"},
		{"backup", "strict", fresh, "stint backup FILE --from ADDR"},
		{"backup", "restored", fresh, "copy the file " + restored},
		{"backup", "used", fresh, "stop it first"},
		{"backup", "single", "text", "is not replaced"},
		{"backup", "single", "bare", "is not replaced"},
		{"backup", "single", "none/x", "no such file or directory"},
		{"restore", "none", fresh, "there is no file or directory"},
		{"restore", "single", fresh, "is a directory without any stint-"},
		{"restore", "empty", fresh, "it is empty"},
		{"restore", "text", fresh, "is not a state file of stint"},
		{"restore", "cut", fresh, "truncated"},
		{"restore", "strict/raft.db", fresh, "is the log of a node with durability strict"},
		{"restore", "used/state.db", fresh, "stop it first"},
		{"restore", "restored/import.stint", "single", "holds a state already"},
		{"restore", "restored/import.stint", "strict", "holds a state already"},
		{"restore", "single/state.db", "restored", "holds a state already"},
		{"restore", "single/state.db", "text", "text"},
		{"restore", "single/state.db", "used", "in use by"},
	} {
		args := map[string][]string{
			"inspect": {"inspect", path(x.from)}, "backup": {"backup", "--dir", path(x.from), path(x.to)}, "restore": {"restore", path(x.from), "--dir", path(x.to)},
		}[x.command]
		var stdout, stderr bytes.Buffer
		code := run(&process{args, nil, &stdout, &stderr})
		if code != cli.ExitFailure || strings.Count(stderr.String(), "\n") != 1 || !strings.Contains(stderr.String(), x.want) || !strings.Contains(stderr.String(), top) {
			t.Errorf("%q: exit code %d, %q, want one line with %q", args, code, stderr.String(), x.want)
		}
		if _, err := os.Lstat(path(fresh)); err == nil || !maps.Equal(files(t, top), before) {
			t.Fatalf("%q leaves something behind: %q", args, slices.Sorted(maps.Keys(files(t, top))))
		}
	}

	// An address from a variable that is not set must not mean the folder.
	var stdout, stderr bytes.Buffer
	if code := run(&process{[]string{"backup", path(fresh), "--dir", path("single"), "--from", ""}, nil, &stdout, &stderr}); code != cli.ExitFailure || !strings.Contains(stderr.String(), "--from") {
		t.Errorf("an empty --from: exit code %d, %q", code, stderr.String())
	}

	// What can be used passes on the same ways.
	for _, args := range [][]string{
		{"inspect", path("restored")}, {"backup", "--dir", path("single"), path("b.db")}, {"restore", path("b.db"), "--dir", path("a", "b")}, {"restore", restored, "--dir", path("c")},
	} {
		var stdout, stderr bytes.Buffer
		if code := run(&process{args, nil, &stdout, &stderr}); code != cli.ExitOK || stdout.Len() == 0 {
			t.Errorf("%q: exit code %d, %q", args, code, stderr.String())
		}
	}
}

// files maps the paths below dir to their content, without locks.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	found := map[string]string{}
	if err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != "lock" {
			var b []byte
			b, err = os.ReadFile(filepath.Join(dir, path))
			found[path] = string(b)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return found
}
