package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

// piped runs a command line with a standard input.
func piped(stdin string, environ []string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = newProgram(new(serveOptions)).Run(&cli.Process{Args: args, Environ: environ, Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs})
	return code, out.String(), errs.String()
}

// serveAlone starts a server without a cluster in this process.
func serveAlone(t *testing.T, c embedded.Config) *embedded.Server {
	t.Helper()
	c.Addrs, c.Logger = []string{"127.0.0.1:0"}, slog.New(slog.DiscardHandler)
	s, err := embedded.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.Background()) })
	return s
}

func TestBackupFindsTheServerOfItsEnvironment(t *testing.T) {
	dir, secret := t.TempDir(), file(t, "password", "right\n")
	server := serveAlone(t, embedded.Config{Dir: dir, PasswordFile: secret})
	addr, open := server.Addrs().Redis[0].String(), serveAlone(t, embedded.Config{Durability: embedded.DurabilityNone}).Addrs().Redis[0].String()
	image := []string{"STINT_DIR=" + dir, "STINT_ADDR=" + addr, "STINT_REQUIREPASS_FILE=" + secret}
	config := file(t, "s.yaml", fmt.Sprintf("dir: %s\naddr: %s\nrequirepass: right\n", dir, addr))
	check := func(want string, environ []string, args ...string) {
		t.Helper()
		code, backup, messages := piped("", environ, append([]string{"backup", "-"}, args...)...)
		if ok := strings.HasPrefix(want, "copied"); !strings.Contains(messages, want) || ok != (code == cli.ExitOK) || ok != (backup != "") {
			t.Errorf("%q %q: exit code %d, %d bytes, %q, want %q", environ, args, code, len(backup), messages, want)
		}
	}
	online := "copied the state of the server at " + addr
	check(online, image)
	check(online, nil, "--config", config)
	check(online, []string{"STINT_CONFIG=" + config}, "--from", addr)
	check(online, []string{"STINT_REQUIREPASS=right"}, "--from", addr)
	check(online, []string{"STINT_REQUIREPASS=wrong"}, "--from", addr, "--password-file", secret)
	check(online, []string{"STINT_REQUIREPASS_FILE=/not/there"}, "--from", "redis://:right@"+addr)
	check("does not accept the password", []string{"STINT_REQUIREPASS=wrong"}, "--from", addr)
	dead := testnet.Addr(t)
	check(online, image, "--from", dead+","+addr)
	check(online, []string{"STINT_ADDR=" + dead + "," + addr, "STINT_REQUIREPASS=right", "STINT_USER=default", "STINT_KEY=other"})
	check(online, nil, "--from", "redis://:right@"+dead+","+addr)
	check("copied the state of the server at "+open, image, "--from", dead+","+open)
	check("does not accept the password", []string{"STINT_REQUIREPASS=wrong"}, "--from", addr+","+open)
	check("no address can be used: "+dead+" (no server listens), "+dead, nil, "--from", dead+","+dead)
	check("an address is needed", image, "--from", "")
	check("give it with --password-file", nil, "--from", addr)
	check("copied the state of the server at "+open, image, "--from", open) // which would refuse an AUTH
	check("stop it first", image, "--dir", dir)
	check("with --from ADDR", []string{"STINT_DIR=" + dir, "STINT_REQUIREPASS=right"}) // no default address

	if err := server.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	check("copied "+dir, image)
	check("copied "+dir, []string{"STINT_DIR=" + dir, "STINT_ADDR=" + open})

	// As in the image, where a FILE goes into the directory although there is an address.
	fresh := filepath.Join(t.TempDir(), "fresh")
	if code, out, errs := piped("", []string{"STINT_DIR=" + fresh, "STINT_ADDR=" + open}, "restore", filepath.Join(dir, "state.db")); code != cli.ExitOK || !strings.Contains(out, "into "+fresh) {
		t.Errorf("restore: exit code %d, %s%s", code, out, errs)
	}
	wantTool(t, cli.ExitOK, []string{"restore", "none", "--to", open, "--if-awaited"}, "nothing was restored", "single server")
	wantTool(t, cli.ExitUsage, []string{"restore", "x", "--to", open, "--dir", fresh}, "give one of them")
	wantTool(t, cli.ExitFailure, []string{"restore", "x", "--if-awaited"}, "give --to too")
}

func TestRestoreAndRecoverNameThePermissionsThatTheyNeed(t *testing.T) {
	users := file(t, "users.acl", "user reader on >secret %R~* +@all\n")
	url := "redis://reader:secret@" + serveAlone(t, embedded.Config{ACLFile: users, Durability: embedded.DurabilityNone}).Addrs().Redis[0].String()
	wantTool(t, cli.ExitFailure, []string{"restore", "none", "--to", url, "--if-awaited"}, "NOPERM", "+raft|restore and write access to all keys")
	wantTool(t, cli.ExitFailure, []string{"recover", "--yes", "--addr", url}, "NOPERM", "+raft|recover and write access to all keys")
}

func TestKeepDeletesOnlyOldBackupsAfterANewOne(t *testing.T) {
	state, dir := stateFolder(t), t.TempDir()
	const old, newer, future = "stint-20000101T000000Z.backup", "stint-20010101T000000Z.backup", "stint-29990101T000000Z.backup"
	foreign := []string{"notes", old + ".gz", "stint-1.backup", "x" + old, old + ".mine.new"}
	for _, name := range append([]string{old, newer, future, old + ".123.new"}, foreign...) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// others returns the files beyond the given ones, which must all exist.
	others := func(names ...string) []string {
		t.Helper()
		found := files(t, dir)
		for _, name := range append(names, foreign...) {
			if _, there := found[name]; !there {
				t.Fatalf("%s is gone", name)
			}
			delete(found, name)
		}
		return slices.Collect(maps.Keys(found))
	}
	wantTool(t, cli.ExitUsage, []string{"backup", dir, "--keep", "0"}, "want 1 or more")
	wantTool(t, cli.ExitUsage, []string{"backup", "-", "--keep", "1"}, "requires FILE to be a directory")
	wantTool(t, cli.ExitFailure, []string{"backup", filepath.Join(dir, "notes"), "--keep", "1"}, "must be a directory")
	wantTool(t, cli.ExitFailure, []string{"backup", dir, "--keep", "1", "--from", testnet.Addr(t)}, "no server listens")
	if left := others(old, newer, future); left != nil {
		t.Errorf("a failed run leaves %q", left)
	}

	wantTool(t, cli.ExitOK, []string{"backup", dir, "--keep", "3", "--dir", state}, "deleted "+filepath.Join(dir, old))
	made := others(newer, future)
	if len(made) != 1 || made[0] == old {
		t.Fatalf("--keep 3 leaves %q too", made)
	}
	if err := os.Remove(filepath.Join(dir, made[0])); err != nil { // the next one may be of the same second
		t.Fatal(err)
	}
	wantTool(t, cli.ExitOK, []string{"backup", dir, "--keep", "1", "--dir", state}, "deleted "+filepath.Join(dir, future))
	made = others()
	if len(made) != 1 {
		t.Fatalf("--keep 1 leaves %q", made)
	}
	if err := os.WriteFile(filepath.Join(dir, old), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wantTool(t, cli.ExitOK, []string{"restore", dir, "--dir", t.TempDir()}, "restored "+filepath.Join(dir, made[0]))
}

func TestRestoreNamesWhatAPipeHasDone(t *testing.T) {
	tmp, fresh := t.TempDir(), filepath.Join(t.TempDir(), "fresh")
	t.Setenv("TMPDIR", tmp)
	for _, durability := range []embedded.Durability{embedded.DurabilityStrict, embedded.DurabilityInterval} {
		addr := serveAlone(t, embedded.Config{Dir: t.TempDir(), Durability: durability}).Addrs().Redis[0].String()
		awaitText(t, "OK", func() string {
			_, out, _ := piped("", nil, "call", "--addr", addr, "SET", "k", "two\nlines")
			return out
		})
		_, whole, _ := piped("", nil, "backup", "-", "--from", addr)
		for _, x := range []struct{ input, want string }{
			{"", "is empty"},
			{whole[:len(whole)/2], "truncated"},
			{whole[:len(whole)-1], "truncated"},
			{strings.ReplaceAll(whole, "\n", "\r\n"), "without -t"},
			{"Defaulted container\n" + whole, `20 bytes before the backup, beginning with "Defaulted container"`},
			{"error: no such pod\n", "is not a state file"},
			{"\xff\xfe" + whole, "PowerShell"},
			{"\x1f\x8b\x08", "gunzip"},
		} {
			code, _, errs := piped(x.input, nil, "restore", "-", "--dir", fresh)
			if _, err := os.Stat(fresh); err == nil || code != cli.ExitFailure || !strings.Contains(errs, x.want) || !strings.Contains(errs, "the standard input") {
				t.Errorf("%s: exit code %d, %q, want %q and no directory", durability, code, errs, x.want)
			}
			_ = os.RemoveAll(fresh)
		}
		if code, _, errs := piped(whole, nil, "restore", "-", "--dir", fresh); code != cli.ExitOK {
			t.Errorf("%s: exit code %d, %s", durability, code, errs)
		}
		_ = os.RemoveAll(fresh)
	}
	if left, _ := os.ReadDir(tmp); len(left) > 0 {
		t.Errorf("TMPDIR holds %v", left)
	}
}
