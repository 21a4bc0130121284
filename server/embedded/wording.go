package embedded

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"sync"
)

// Errors and log messages of all packages are written for operators: "give --raft-addr", "send SIGHUP". An
// embedding application has no such flags, and SIGHUP would kill it. This file rewrites the messages to name Config
// fields and Reload instead.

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

func replaceFlagsWithFields(text string) string {
	return flagWord.ReplaceAllStringFunc(phrases.Replace(text), func(word string) string {
		before, flag, _ := strings.Cut(word, "--")
		if field := fieldOf()[flag]; field != "" {
			return before + field
		}
		return word
	})
}

// rewordError wraps err so that its message names Config fields instead of flags. It returns err unchanged if err
// is nil or the server is standalone.
func (c *Config) rewordError(err error) error {
	if err == nil || c.Standalone != nil {
		return err
	}
	return rewordedError{err}
}

type rewordedError struct{ err error }

func (e rewordedError) Error() string { return "stint: " + replaceFlagsWithFields(e.err.Error()) }
func (e rewordedError) Unwrap() error { return e.err }

// rewordingLogHandler rewords messages, and drops those below a level.
type rewordingLogHandler struct {
	next     slog.Handler
	minLevel slog.Level
}

func (h rewordingLogHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= h.minLevel && h.next.Enabled(ctx, level)
}

func (h rewordingLogHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < h.minLevel { // check the level here too, because audit lines are logged without calling Enabled
		return nil
	}
	r.Message = replaceFlagsWithFields(r.Message)
	return h.next.Handle(ctx, r)
}

func (h rewordingLogHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return rewordingLogHandler{h.next.WithAttrs(a), h.minLevel}
}
func (h rewordingLogHandler) WithGroup(name string) slog.Handler {
	return rewordingLogHandler{h.next.WithGroup(name), h.minLevel}
}
