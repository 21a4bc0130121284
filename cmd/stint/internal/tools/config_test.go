package tools

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

func TestDiffHasTheExitCodesOfADriftCheck(t *testing.T) {
	d, dir := newDesk(t), t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	const policies = "policies: {api: {token-bucket: {capacity: 5, rate: 1/s}}}\n"
	same, other := write("same", policies), write("other", "policies: {api: {token-bucket: {capacity: 6, rate: 1/s}}}\n")
	d.want("config diff --exit-code "+same, "no revision yet", "exit 1")
	d.want("apply "+other, "exit 0")
	d.want("apply "+same, "exit 0")
	for args, codes := range map[string][2]string{ // without the option, and with it
		same:                                     {"0", "0"},
		write("commented", "# note\n"+policies):  {"0", "0"},
		other:                                    {"0", "1"},
		other + " --json":                        {"0", "1"},
		"1 2":                                    {"0", "1"},
		"2 2":                                    {"0", "0"},
		"9":                                      {"1", "2"},
		write("invalid", "policies: {api: 5}\n"): {"1", "2"},
		filepath.Join(dir, "missing"):            {"1", "2"},
		same + " --user nobody --requirepass x":  {"1", "2"},
		same + " --db x":                         {"2", "2"},
	} {
		d.want("config diff "+args, "exit "+codes[0])
		d.want("config diff --exit-code "+args, "exit "+codes[1])
	}
	d.want("config history --exit-code", "only valid with stint config diff", "exit 2")
	d.addr = testnet.Addr(t)
	d.want("config diff --exit-code "+same, "no server listens", "exit 2")

	g := &cli.Program{Ready: func() error { return errors.New("too few files") }}
	g.Add(Commands(g)...)
	if code := g.Run(&cli.Process{Args: []string{"config", "diff", "--exit-code"}, Stderr: io.Discard}); code != diffFailed {
		t.Errorf("exit code %d if the process cannot start its work", code)
	}
}

func TestTheFileThatAServerWasStartedWithIsNoDrift(t *testing.T) {
	path := filepath.Join(t.TempDir(), "policies.yaml")
	if err := os.WriteFile(path, []byte("policies: {api: {token-bucket: {capacity: 5, rate: 1/s}}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := embedded.Start(t.Context(), embedded.Config{
		Addrs: []string{"127.0.0.1:0"}, Durability: embedded.DurabilityNone, Logger: slog.New(slog.DiscardHandler), PoliciesFile: path,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.Background()) })
	d := &desk{t: t, addr: s.Addrs().Redis[0].String()}
	d.want("config diff --exit-code "+path, "every limit stays as it is", "exit 0")
}
