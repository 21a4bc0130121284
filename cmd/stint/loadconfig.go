package main

import (
	"log/slog"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

// loadConfig implements check.Loader: it reads and validates a config file as the server would.
func loadConfig(p *cli.Process, path string, log *slog.Logger, missing func(path string)) (embedded.Config, error) {
	var c serveOptions
	serve := newProgram(&c).Commands[0]
	if err := serve.Parse(&cli.Process{Args: []string{"--config=" + path}, Environ: p.Environ}); err != nil {
		return embedded.Config{}, err
	}
	if c.runsAsSingleServer() {
		c = *c.singleServerOptions()
	}
	c.Logger, c.Standalone = log, &embedded.Standalone{MissingSecret: missing}
	return c.Config, serve.Explain(c.Config.Validate())
}
