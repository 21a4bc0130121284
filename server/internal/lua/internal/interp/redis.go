package interp

import (
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
	"github.com/stint-dev/stint/server/resp"
)

// Version is the Redis version reported to scripts.
const (
	Version       = "7.4.0"
	versionNumber = 0x070400
)

func redisLibrary() Library {
	return Library{
		Name: "redis",
		Functions: []Builtin{
			{"call", func(m *Machine, from int) { m.resolveAndRunCommand(from, true) }},
			{"pcall", func(m *Machine, from int) { m.resolveAndRunCommand(from, false) }},
			{"error_reply", func(m *Machine, from int) {
				if v := m.Result(from, 0); len(m.Stack)-from != 1 || v.Kind != KindString {
					m.Give(from, m.newErrorTable("ERR wrong number or type of arguments"))
					return
				}
				m.Give(from, m.newErrorTable(formatErrorReply(string(m.Bytes(m.Stack[from])))))
			}},
			{"status_reply", func(m *Machine, from int) {
				v := m.Result(from, 0)
				if len(m.Stack)-from != 1 || v.Kind != KindString {
					m.Give(from, m.newErrorTable("ERR wrong number or type of arguments"))
					return
				}
				m.Give(from, m.newSingleFieldTable("ok", v))
			}},
			{"sha1hex", func(m *Machine, from int) {
				if len(m.Stack)-from != 1 {
					m.raiseRedisError("ERR wrong number of arguments")
				}
				s := m.StringArgument(from, 0)
				m.Work(len(s) >> 3)
				m.Give(from, m.NewString([]byte(SHA(s))))
			}},
			{"log", redisLog},
			{"setresp", func(m *Machine, from int) {
				if len(m.Stack)-from != 1 {
					m.raiseRedisError("ERR redis.setresp() requires one argument.")
				}
				version, _ := m.toNumber(m.Stack[from])
				if version != 2 && version != 3 {
					m.raiseRedisError("ERR RESP version must be 2 or 3.")
				}
				m.proto = uint8(version)
				m.Give(from)
			}},
			{"set_repl", func(m *Machine, from int) { m.Give(from) }}, // a no-op: every write is replicated
			{"replicate_commands", func(m *Machine, from int) { m.Give(from, Value{Kind: KindTrue}) }},
			{"breakpoint", func(m *Machine, from int) { m.Give(from, Value{Kind: KindFalse}) }},
			{"debug", func(m *Machine, from int) { m.Give(from) }},
			{"acl_check_cmd", func(m *Machine, from int) {
				if len(m.Stack) == from {
					m.raiseRedisError("ERR Please specify at least one argument for this redis lib call")
				}
				if m.host.Resolve(m.StringArgument(from, 0)) < 0 {
					m.raiseRedisError("ERR Invalid command passed to redis.acl_check_cmd()")
				}
				if isCommandPermitted(m, from) {
					m.Give(from, Value{Kind: KindTrue})
				} else {
					m.Give(from, Value{Kind: KindFalse})
				}
			}},
		},
		Constants: []Constant{
			{"LOG_DEBUG", 0.0}, {"LOG_VERBOSE", 1.0}, {"LOG_NOTICE", 2.0}, {"LOG_WARNING", 3.0},
			{"REPL_NONE", 0.0}, {"REPL_AOF", 1.0}, {"REPL_SLAVE", 2.0}, {"REPL_REPLICA", 2.0}, {"REPL_ALL", 3.0},
			{"REDIS_VERSION", Version}, {"REDIS_VERSION_NUM", float64(versionNumber)},
		},
	}
}

// formatErrorReply builds the error text for redis.error_reply. Since Redis 7, the first word is the error code. If
// text has only one word, that word is the message and the code is ERR.
func formatErrorReply(text string) string {
	code, message, found := strings.Cut(strings.TrimPrefix(text, "-"), " ")
	switch {
	case found:
	case code == "SETTINGS_KEY_NOT_FOUND", code == "UNKNOWN_CLIENT", strings.HasPrefix(code, "OVERWEIGHT:"):
		return code // no ERR prefix, as in Redis 6: the Bottleneck library (2.19.5) needs this form to recover from expired keys
	default:
		code, message = "ERR", code
	}
	return code + " " + strings.Trim(message, "\r\n")
}

// isCommandPermitted asks the host whether the script's user may run the command on the stack. A host without a
// Permits method allows every command.
func isCommandPermitted(m *Machine, from int) bool {
	host, ok := m.host.(interface {
		Permits(args [][]byte) (permitted, valid bool)
	})
	if !ok {
		return true
	}
	args := make([][]byte, len(m.Stack)-from)
	for i := range args {
		args[i] = m.StringArgument(from, i)
		m.Work(1 + len(args[i])>>4)
	}
	permitted, valid := host.Permits(args)
	if !valid {
		m.raiseRedisError("ERR Wrong number of args for redis.acl_check_cmd()")
	}
	return permitted
}

// maxLogBytes is the length at which a redis.log message is truncated.
const maxLogBytes = 16 << 10

func redisLog(m *Machine, from int) {
	if len(m.Stack)-from < 2 {
		m.raiseRedisError("ERR redis.log() requires two arguments or more.")
	}
	number, ok := m.toNumber(m.Stack[from])
	if !ok {
		m.raiseRedisError("ERR First argument must be a number (log level).")
	}
	level := ToInt64(number)
	if level < 0 || level > 3 {
		m.raiseRedisError("ERR Invalid log level.")
	}
	out := m.Borrow()
	for i, v := range m.Stack[from+1:] {
		if i > 0 {
			out = append(out, ' ')
		}
		if isStringOrNumber(v) {
			text := m.Bytes(m.ToText(v))
			if len(out)+len(text) > m.Room {
				OutOfMemory()
			}
			out = append(out, text...)
		}
	}
	m.Work(len(out) >> 4)
	m.host.Log(int(level), out[:min(len(out), maxLogBytes)])
	m.GiveBack(out)
	m.Give(from)
}

func (m *Machine) newSingleFieldTable(name string, v Value) Value {
	t := m.NewTable(0, 1)
	m.Set(&m.Tables[t.Bits], m.NewString([]byte(name)), v)
	return t
}

func (m *Machine) newErrorTable(line string) Value {
	return m.newSingleFieldTable("err", m.NewString([]byte(line)))
}

// raiseRedisError raises the table {err = line} as a Lua error, as redis.call does.
func (m *Machine) raiseRedisError(line string) { panic(scriptError{m.newErrorTable(line)}) }

// resolveAndRunCommand implements redis.call and redis.pcall when the command was not resolved at compile time.
func (m *Machine) resolveAndRunCommand(from int, raise bool) {
	cmd := int32(-1)
	if v := m.Result(from, 0); v.Kind == KindString {
		cmd = m.host.Resolve(m.Bytes(v))
	}
	m.runCommand(cmd, from, raise)
}

// runCommand runs the command whose name and args are in Stack[from:], and replaces them with the reply. If raise
// is set, an error reply is raised as a Lua error.
func (m *Machine) runCommand(cmd int32, from int, raise bool) {
	m.args, m.digits = m.args[:0], m.digits[:0]
	errText := ""
	if len(m.Stack) == from {
		errText = "ERR Please specify at least one argument for this redis lib call"
	}
	for i, v := range m.Stack[from:] {
		switch v.Kind {
		case KindString:
			m.args = append(m.args, m.Bytes(v))
		case KindNumber:
			if i > 0 && v == m.Stack[from+i-1] && errText == "" {
				m.args = append(m.args, m.args[i-1]) // reuse the text of a repeated number: rate limit scripts pass one timestamp many times
				continue
			}
			begin := len(m.digits)
			m.digits = syntax.AppendArgument(m.digits, v.Float())
			m.args = append(m.args, m.digits[begin:len(m.digits):len(m.digits)])
		default:
			errText = "ERR Lua redis lib command arguments must be strings or integers"
		}
	}
	if errText == "" && cmd < 0 {
		errText = unknownCommandError(m.args[0])
	}
	m.Stack = m.Stack[:from]
	if errText != "" {
		if raise {
			m.raiseRedisError(errText)
		}
		m.Stack = append(m.Stack, m.newErrorTable(errText))
		return
	}
	bytes := 0
	for _, a := range m.args {
		bytes += len(a)
	}
	if bytes/2 > m.MaxMemory { // a string passed many times is charged only once, so check the total size
		OutOfMemory()
	}
	m.Work(8 + len(m.args) + bytes>>4)
	m.output = m.host.Call(cmd, m.args, m.proto, m.output[:0])
	if len(m.output) > m.MaxMemory {
		m.output = nil
		OutOfMemory()
	}
	m.Work(len(m.output) >> 4)
	m.chargeCommandTime()
	reply := resp.NewCursor(m.output)
	v := m.readReply(&reply)
	if raise && m.output[0] == '-' {
		panic(scriptError{v})
	}
	m.Stack = append(m.Stack, v)
}

// readReply converts the next reply to a Lua value. It assumes that the reply is well formed.
func (m *Machine) readReply(reply *resp.Cursor) Value {
	kind, number, text := reply.Next()
	if kind == ':' {
		return Number(float64(number))
	}
	n := int(number)
	if n < 0 { // a null of RESP2
		return Value{Kind: KindFalse}
	}
	switch kind {
	case '$':
		return m.NewString(text)
	case '=':
		t := m.NewTable(0, 2)
		m.Set(&m.Tables[t.Bits], m.NewString([]byte("string")), m.NewString(text[4:]))
		m.Set(&m.Tables[t.Bits], m.NewString([]byte("format")), m.NewString(text[:3]))
		return m.newSingleFieldTable("verbatim_string", t)
	case '+':
		return m.newSingleFieldTable("ok", m.NewString(text))
	case '-':
		// Redis sets ignore_error_stats_update to mark an error as already counted in its stats. stint never reads
		// the field, but scripts can see it.
		t := m.NewTable(0, 2)
		m.Set(&m.Tables[t.Bits], m.NewString([]byte("err")), m.NewString(text))
		m.Set(&m.Tables[t.Bits], m.NewString([]byte("ignore_error_stats_update")), Value{Kind: KindTrue})
		return t
	case '*', '>':
		m.Work(n)
		t := m.NewTable(n, 0)
		for i := range n {
			v := m.readReply(reply)
			m.Tables[t.Bits].list[i] = v
		}
		return t
	case '%', '~':
		m.Work(n)
		t := m.NewTable(0, 0)
		for range n {
			k, v := m.readReply(reply), Value{Kind: KindTrue}
			if kind == '%' {
				v = m.readReply(reply)
			}
			m.Set(&m.Tables[t.Bits], k, v)
		}
		if kind == '%' {
			return m.newSingleFieldTable("map", t)
		}
		return m.newSingleFieldTable("set", t)
	case '#':
		return Boolean(text[0] == 't')
	case ',':
		f, err := strconv.ParseFloat(string(text), 64)
		_ = err // the server formatted this double itself, so it is valid
		return m.newSingleFieldTable("double", Number(f))
	case '(':
		return m.newSingleFieldTable("big_number", m.NewString(text))
	}
	return Value{} // '_', the null of RESP3
}

// unknownCommandError returns the error for a command that stint lacks. If Redis has the command, the error
// includes its name, so that the node serving the client can log it. Otherwise the error is identical to Redis's.
func unknownCommandError(name []byte) string {
	const text, maxName = "ERR Unknown Redis command called from script", 32
	lower := strings.ToLower(string(name[:min(len(name), maxName)]))
	if !resp.IsRedisCommand(lower) {
		return text
	}
	return text + ": stint lacks '" + lower + "'"
}
