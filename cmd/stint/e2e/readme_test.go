//go:build unix

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// tools stand in for redis-cli and curl where they are not installed, and make
// installed ones write what they show on a terminal. They speak over bash's own
// sockets. Replies of RESP2 are written as redis-cli does, one that is nested
// beneath the number of its element. curl knows -i and -d.
const tools = `
curl() {
  if type -P curl >/dev/null && test -z "${NO_CURL-}"; then command curl -s "$@" | tr -d '\r'; return; fi
  local show= method=GET sent= url= line length body
  while (($#)); do
    case $1 in -i) show=1 ;; -d) method=POST sent=$2; shift ;; *) url=${1#*:} ;; esac
    shift
  done
  exec 5<>/dev/tcp/127.0.0.1/${url%%/*}
  printf '%s /%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s' "$method" "${url#*/}" "${#sent}" "$sent" >&5
  while IFS= read -r line <&5; do
    line=${line%$'\r'}
    if test "$show"; then echo "$line"; fi
    case $line in Content-Length:*) length=${line#*: } ;; '') break ;; esac
  done
  IFS= read -r -N "$length" body <&5; printf %s "$body"
  exec 5>&-
}
reply() { # $1: what stands before each line but the first
  local line item n i head
  IFS= read -r line <&4; line=${line%$'\r'}
  case $line in
    :*) echo "(integer) ${line:1}" ;;
    +*) echo "${line:1}" ;;
    -*) echo "(error) ${line:1}" ;;
    '$-1') echo "(nil)" ;;
    \$*) n=${line:1}; IFS= read -r -N "$n" item <&4; IFS= read -r line <&4; echo "\"$item\"" ;;
    \*0) echo "(empty array)" ;;
    \**)
      n=${line:1}
      for ((i = 1; i <= n; i++)); do
        printf -v head "%${#n}d) " $i
        if ((i > 1)); then printf '%s' "$1"; fi
        printf '%s' "$head"
        reply "$1${head//?/ }"
      done ;;
    *) echo "unexpected: $line"; return 1 ;;
  esac
}
redis-cli() {
  if type -P redis-cli >/dev/null && test -z "${NO_REDIS_CLI-}"; then command redis-cli --no-raw "$@"; return; fi
  shift 2
  exec 4<>/dev/tcp/127.0.0.1/$PORT
  printf '%s\r\n' "$*" >&4
  reply ""
  exec 4>&-
}
`

var fence = regexp.MustCompile("(?ms)^```(sh|text|go)\n(.*?)^```$")

// blocks are the fenced blocks of a document of the repository that the tests
// read: the language and the text of each.
func blocks(t *testing.T, path string) [][]string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../../..", path))
	if err != nil {
		t.Fatal(err)
	}
	return fence.FindAllStringSubmatch(string(data), -1)
}

// documentedPort is a whole word, because the digits also turn up in random ports and temporary directories.
var documentedPort = regexp.MustCompile(`\b6390\b`)

// script is bash running text at the root of the repository, with the port of
// the documents replaced by the server's.
func script(t *testing.T, text, port string, env []string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-euc", tools+documentedPort.ReplaceAllString(text, port))
	cmd.Dir, cmd.Env = "../../..", append(env, "PORT="+port)
	// In a group of its own, so that make and the server end together.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// shows says whether the output begins with what a document shows, line by
// line. A line with … stands for what begins like it.
func shows(shown, output string) bool {
	got := strings.Split(strings.ReplaceAll(output, "\r", ""), "\n")
	for i, want := range strings.Split(strings.TrimSuffix(shown, "\n"), "\n") {
		if i >= len(got) {
			return false
		}
		if before, _, found := strings.Cut(want, "…"); want != got[i] && (!found || !strings.HasPrefix(got[i], before)) {
			return false
		}
	}
	return true
}

func TestShows(t *testing.T) {
	for _, c := range []struct {
		shown, output string
		want          bool
	}{
		{"+OK\n", "+OK\r\n", true},
		{"+OK\n", "+OKAY\r\n", false},
		{"a\n", "a\nb\n", true},
		{"a\nb\n", "a\n", false},
		{"5) (integer) …\n", "5) (integer) 17\n", true},
		{"5) (integer) …\n", "4) (integer) 17\n", false},
	} {
		if got := shows(c.shown, c.output); got != c.want {
			t.Errorf("shows(%q, %q) is %v", c.shown, c.output, got)
		}
	}
}

// runBlocks runs the sh blocks in order and compares the text block after each
// with its output, by the function given. run runs one block. It returns how
// many were run and compared.
func runBlocks(t *testing.T, list [][]string, equal func(shown, output string) bool, run func(text string) string) (ran, compared int) {
	t.Helper()
	output := ""
	for _, b := range list {
		switch kind, text := b[1], b[2]; kind {
		case "text":
			if !equal(text, output) {
				t.Errorf("the document shows\n%s\nbut it is\n%s", text, output)
			}
			compared++
		case "sh":
			output = run(text)
			ran++
		}
	}
	return ran, compared
}

// getIt is how the README gets the sources, which the tests have.
const getIt = "git clone https://github.com/stint-dev/stint\ncd stint\n"

// TestReadme does what the README says: it starts the server with make run, sends
// the commands to it, and protects an API with the Go program of docs/frameworks.md.
func TestReadme(t *testing.T) {
	addr, web, api := freeAddr(), freeAddr(), freeAddr()
	_, port, _ := net.SplitHostPort(addr)
	// The server's clock stands still, as for a reader who pastes all commands at once.
	now := time.Unix(1_893_501_000, 0)
	env := append(cleanEnv(), "STINT_ADDR="+addr, "STINT_DIR="+t.TempDir(), "STINT_ENABLE_DEBUG_COMMAND=true", fmt.Sprint("STINT_DEBUG_CLOCK=", now.UnixNano()), "ARGS=--admin-addr 127.0.0.1:0 --http-addr "+web)

	// The Makefile of the test must not think it runs within another make.
	for i, kv := range env {
		if strings.HasPrefix(kv, "MAKEFLAGS=") || strings.HasPrefix(kv, "MFLAGS=") || strings.HasPrefix(kv, "MAKELEVEL=") {
			env[i] = "UNUSED="
		}
	}
	list := blocks(t, "README.md")
	exactly := func(shown, output string) bool {
		return shows(shown, output) && strings.Count(shown, "\n") == strings.Count(output, "\n")
	}
	ran, compared := runBlocks(t, list, exactly, func(text string) string {
		text = strings.ReplaceAll(text, "localhost:6380", web)
		command, first := strings.CutPrefix(text, getIt)
		if !first {
			out, err := script(t, text, port, env).CombinedOutput()
			if err != nil {
				t.Errorf("%s: %v\n%s", text, err, out)
			}
			return string(out)
		}
		if command != "make run\n" {
			t.Fatalf("the README starts the server by %q, want make run", command)
		}
		output := background(t, script(t, command, port, env), addr)
		eventually(t, startTimeout, "make run says how to try it", func() bool {
			return strings.Contains(output(), "./bin/stint call LIMIT api alice\n") && strings.Contains(output(), "msg=listening")
		})
		return ""
	})
	if ran != 3 || compared != 2 {
		t.Errorf("%d blocks were run and %d compared, want 3 and 2", ran, compared)
	}

	program := filepath.Join(t.TempDir(), "api")
	for _, b := range blocks(t, "docs/frameworks.md") {
		if b[1] == "go" {
			// With more time, no request passes for want of a decision on a busy machine.
			text := strings.NewReplacer("127.0.0.1:6390", addr, "127.0.0.1:8000", api, "50 * time.Millisecond", "time.Minute").Replace(b[2])
			if err := os.WriteFile(program+".go", []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Imports are those of this module, in whose folder it is built.
	if out, err := exec.Command("go", "build", "-o", program, program+".go").CombinedOutput(); err != nil {
		t.Fatalf("the Go program: %v\n%s", err, out)
	}
	output := background(t, exec.Command(program), api)
	passed := 0
	for ; ; passed++ {
		reply, err := http.Get("http://" + api)
		if err != nil {
			t.Fatal(err)
		}
		reply.Body.Close()
		if reply.StatusCode == http.StatusTooManyRequests {
			// The next request passes in 600 ms.
			if after := reply.Header.Get("Retry-After"); after != "1" {
				t.Errorf("Retry-After is %q, want 1", after)
			}
			break
		}
		if reply.StatusCode != http.StatusOK || passed > 1000 {
			t.Fatalf("after %d requests the status is %s", passed, reply.Status)
		}
	}
	if passed != 20 {
		t.Errorf("%d requests passed, want 20; the program says\n%s", passed, output())
	}
}

// freeAddr is an address of this machine at which nothing listens now. Its port is below those that
// the system gives to whoever asks for any.
func freeAddr() string {
	for {
		addr := fmt.Sprint("127.0.0.1:", 10_000+rand.IntN(20_000))
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
}

// background starts a command, waits until something listens at addr, and ends
// the command with the test. It returns a function for what it has written.
func background(t *testing.T, cmd *exec.Cmd, addr string) func() string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "output")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	cmd.Stdout, cmd.Stderr = file, file
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	output := func() string {
		data, _ := os.ReadFile(path)
		return string(data)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s has written\n%s", cmd.Path, output())
		}
	})
	eventually(t, 2*time.Minute, cmd.String()+" listens at "+addr, func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	return output
}

// TestDocumentedPrograms compiles the Go programs of the documents: those that
// begin with a package clause.
func TestDocumentedPrograms(t *testing.T) {
	for _, c := range []struct {
		doc   string
		least int
	}{
		{"README.md", 1},
		{"docs/frameworks.md", 1},
		{"docs/clients.md", 1},
		{"docs/engine.md", 1},
	} {
		n := 0
		for _, b := range blocks(t, c.doc) {
			if b[1] != "go" || !strings.HasPrefix(b[2], "package ") {
				continue
			}
			n++
			file := filepath.Join(t.TempDir(), "main.go")
			if err := os.WriteFile(file, []byte(b[2]), 0o644); err != nil {
				t.Fatal(err)
			}
			// Imports are those of this module, in whose folder it runs.
			if out, err := exec.Command("go", "vet", file).CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s\n%s", c.doc, err, out, b[2])
			}
			if out, err := exec.Command("gofmt", "-l", file).CombinedOutput(); err != nil || len(out) > 0 {
				t.Errorf("%s: a program is not formatted by gofmt: %v\n%s", c.doc, err, b[2])
			}
		}
		if n < c.least {
			t.Errorf("%s has %d programs, want at least %d", c.doc, n, c.least)
		}
	}
}

// TestDocumentedInfoFields looks up each field of the tables of docs/info.md in
// what the server replies.
func TestDocumentedInfoFields(t *testing.T) {
	data, err := os.ReadFile("../../../docs/info.md")
	if err != nil {
		t.Fatal(err)
	}
	info, ok := start(t).Dial().Do("INFO").(string)
	if !ok {
		t.Fatal("INFO replies no text")
	}
	n := 0
	for row := range strings.Lines(string(data)) {
		if !strings.HasPrefix(row, "| `") {
			continue
		}
		field, _, _ := strings.Cut(row[2:], " |")
		for _, name := range regexp.MustCompile("`[a-z_]+`").FindAllString(field, -1) {
			name = strings.Trim(name, "`")
			n++
			if !strings.Contains(info, "\n"+name+":") {
				t.Errorf("INFO has no %s", name)
			}
		}
	}
	if n < 35 {
		t.Errorf("%d fields are documented, want at least 35", n)
	}
}
