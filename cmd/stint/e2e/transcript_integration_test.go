//go:build integration && unix

package e2e

import (
	"context"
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
copy_bytes() { # $1 bytes, and no more: the bash of macOS has no read -N, and its head -c reads ahead
  if (($1)); then dd bs=1 count="$1" 2>/dev/null; fi
}
curl() {
  if type -P curl >/dev/null && test -z "${NO_CURL-}"; then command curl -s "$@" | tr -d '\r'; return; fi
  local show= method=GET sent= url= line length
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
  copy_bytes "$length" <&5
  exec 5>&-
}
reply() { # $1: what stands before each line but the first
  local line n i head
  IFS= read -r line <&4; line=${line%$'\r'}
  case $line in
    :*) echo "(integer) ${line:1}" ;;
    +*) echo "${line:1}" ;;
    -*) echo "(error) ${line:1}" ;;
    '$-1') echo "(nil)" ;;
    \$*)
      printf '"'
      copy_bytes "${line:1}" <&4
      echo '"'
      IFS= read -r line <&4 ;;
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

// TestDocumentedInfoFields looks up each field of the tables of docs/reference/info.md in
// what the server replies.
func TestDocumentedInfoFields(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../../../docs/reference/info.md")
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
