package checkerr

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/redisnames"
)

// MayHave reports whether replies may contain an error. It is for the hot path: most replies have no minus sign.
func MayHave(replies []byte) bool {
	for at := 0; ; at++ {
		i := bytes.IndexByte(replies[at:], '-')
		if i < 0 {
			return false
		}
		at += i
		if at == 0 || replies[at-1] == '\n' {
			return true
		}
	}
}

// Reply reports the reply to a command if it is an error, or the first error within that of a transaction.
func (e *Errors) Reply(cmd *command.Command, reply []byte, client string) {
	if len(reply) > 0 && reply[0] == '*' && cmd.Name == "exec" {
		_, reply, _ = bytes.Cut(reply, []byte("\n"))
		for len(reply) > 0 && reply[0] != '-' {
			reply = reply[check.ReplySize(reply):]
		}
	}
	if len(reply) > 0 && reply[0] == '-' {
		line, _, _ := bytes.Cut(reply[1:], []byte("\r"))
		e.recordCommandError(cmd, string(line), client)
	}
}

// Refused reports a command that got an error without being run.
func (e *Errors) Refused(t *command.Table, args [][]byte, line, client string) {
	if cmd := t.Called(args); cmd != nil {
		e.recordCommandError(cmd, line, client)
		return
	}
	// Libraries probe for subcommands, such as those of CLIENT, and ignore the error.
	if classifyError(line) != unknownCommand {
		return
	}
	if log := e.countAndGetLogger(e.Log, unknownCommand); log != nil {
		name := strings.ToLower(string(args[0]))
		if !redisnames.Has(name) {
			name = redacted // it may be a password that was typed in the wrong place
		}
		logWarning(log, unknownCommand, "via", "resp", "client", client, "command", name)
	}
}

// scriptLocation matches the end of an error that a script has not caught.
var scriptLocation = regexp.MustCompile(`script: ([0-9a-f]{40}), on @user_script:(\d+)\.$`)

func (e *Errors) recordCommandError(cmd *command.Command, line, client string) {
	c := classifyError(line)
	if c == invalid && cmd.Name == "exec" { // the cause follows, if EXEC itself was rejected
		c = classifyError(strings.TrimPrefix(line, "EXECABORT Transaction discarded because of: "))
	}
	if !isUsedByLimiters(cmd) && (c != noAuth || cmd.Group == "connection") { // some libraries give up at INFO, before any check
		return
	}
	scripted := cmd.Group == "scripts" || cmd.Name == "exec"
	if c == invalid {
		switch word, _, _ := strings.Cut(line, " "); {
		case word == "NOSCRIPT": // the client sends the text next
			return
		case !scripted, word == "EXECABORT":
		case strings.Contains(line, ", on @user_script:"), word == "ERR" && cmd.Name != "exec":
			c = script
		case word != "ERR": // a script's own code is meant for its caller, and may be how it denies
			return
		}
	}
	if cmd.Name != "grant" { // no limit depends on it
		e.UnknownPolicies.NoteError(line)
	}
	log := e.countAndGetLogger(e.Log, c)
	if log == nil {
		return
	}
	attrs := []any{"via", "resp", "client", client}
	if !scripted {
		logWarning(log, c, append(attrs, "command", cmd.FullName(), "error", redact(line, c))...)
		return
	}
	if c == unknownCommand {
		attrs = append(attrs, "command", unknownCommandName(line), "called_from", cmd.FullName())
	} else {
		attrs = append(attrs, "command", cmd.FullName())
	}
	if text := loggableErrorText(line, c); text != "" {
		attrs = append(attrs, "error", text)
	}
	if at := scriptLocation.FindStringSubmatch(line); at != nil {
		attrs = append(attrs, "script", at[1], "line", at[2])
	}
	logWarning(log, c, attrs...)
}

// isUsedByLimiters reports whether a limiter depends on a command. An operator reads the errors of the others.
func isUsedByLimiters(cmd *command.Command) bool {
	switch cmd.Group {
	case "strings", "hashes", "lists", "sets", "sorted sets", "scripts", "transactions":
		return true
	case "limits", "keys":
		return cmd.Flags&command.Write != 0
	}
	return cmd.Name == "auth" || cmd.Name == "select"
}
