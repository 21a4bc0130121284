package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

func TestASidecarHasNoDirectoryAndNoEventLoops(t *testing.T) {
	for line, want := range map[string]string{
		"--upstream a:1,b:1":                        "",
		"STINT_DIR=/data --upstream a:1 --dir=":     "",
		"STINT_DIR=/data --upstream a:1":            "empty it with --dir= (from environment variable STINT_DIR)",
		"--upstream a:1 --event-loops 2":            "--event-loops: not supported on a sidecar",
		"--upstream a:1 --policies p.yaml":          "--policies: a sidecar",
		"--upstream a:1 --raft-addr 127.0.0.1:7390": "--raft-addr: a sidecar",
		"--upstream=":                               "--upstream: at least one address",
		"--sidecars 3":                              "give --upstream too",
	} {
		p := &cli.Process{Args: strings.Fields(line)}
		if strings.HasPrefix(line, "STINT_") {
			p.Environ, p.Args = p.Args[:1], p.Args[1:]
		}
		c := serveOptions{Standalone: new(embedded.Standalone)}
		serve := newProgram(&c).Commands[0]
		err := serve.Parse(p)
		if err == nil {
			err = serve.Explain(c.Config.Validate())
		}
		if (want == "" && (err != nil || c.Dir != "" || c.eventLoopCount() != 0)) || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, with directory %q; want %q", line, err, c.Dir, want)
		}
	}
}
