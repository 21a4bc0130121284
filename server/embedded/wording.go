package embedded

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"sync"
)

// Errors and log messages of all packages are written for operators: "give --raft-addr", "send SIGHUP". An
// application has no such flag, and that signal would end it. This file rewords them where they leave the package.

var (
	flagWord = regexp.MustCompile(`(?:^|[ (\n])--[a-z]+(?:-[a-z]+)*`)
	phrases  = strings.NewReplacer(", or empty it with --dir=", "", "--protected-mode no", "Config.Unprotected", "SIGHUP: ", "Reload: ",
		"send SIGHUP to", "call Reload on", "send SIGHUP", "call Reload", "send the signal", "call Reload")

	fieldOf = sync.OnceValue(func() map[string]string {
		fields := map[string]string{}
		for _, o := range new(Config).options() {
			fields[o.flag] = o.field
		}
		return fields
	})
)

func inGoTerms(text string) string {
	return flagWord.ReplaceAllStringFunc(phrases.Replace(text), func(word string) string {
		before, flag, _ := strings.Cut(word, "--")
		if field := fieldOf()[flag]; field != "" {
			return before + field
		}
		return word
	})
}

// reword returns err, which may be nil, in the terms of the caller.
func (c *Config) reword(err error) error {
	if err == nil || c.Standalone != nil {
		return err
	}
	return hostError{err}
}

type hostError struct{ err error }

func (e hostError) Error() string { return "stint: " + inGoTerms(e.err.Error()) }
func (e hostError) Unwrap() error { return e.err }

// hostLog rewords messages, and drops those below a level.
type hostLog struct {
	next  slog.Handler
	least slog.Level
}

func (h hostLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= h.least && h.next.Enabled(ctx, level)
}

func (h hostLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < h.least { // an audit line, which does not ask Enabled
		return nil
	}
	r.Message = inGoTerms(r.Message)
	return h.next.Handle(ctx, r)
}

func (h hostLog) WithAttrs(a []slog.Attr) slog.Handler { return hostLog{h.next.WithAttrs(a), h.least} }
func (h hostLog) WithGroup(name string) slog.Handler   { return hostLog{h.next.WithGroup(name), h.least} }
