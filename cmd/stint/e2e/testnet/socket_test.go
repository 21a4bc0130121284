//go:build unix

package testnet

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// setTempDirOfLength points TMPDIR to a new directory whose path has the given number of bytes.
// The path is relative, so that its length does not depend on this machine's TMPDIR.
func setTempDirOfLength(t *testing.T, length int) {
	t.Helper()
	t.Chdir(t.TempDir())
	dir := strings.Repeat("t", length)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", dir)
}

func TestASocketPathFitsOnMacOSHoweverLongTheNameOfTheTestIs(t *testing.T) {
	const macOSTempDir = 49 // bytes
	setTempDirOfLength(t, macOSTempDir)
	var path string
	t.Run("listen", func(t *testing.T) {
		path = SocketPath(t)
		l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
		if err != nil {
			t.Fatal(err)
		}
		l.SetUnlinkOnClose(false)
		l.Close()
	})
	if _, err := os.Stat(filepath.Dir(path)); !os.IsNotExist(err) {
		t.Errorf("the directory of %s after the test: %v, want none", path, err)
	}
}

// fatalRecorder keeps the message of Fatalf instead of failing the test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestASocketPathThatMacOSWouldRejectEndsTheTest(t *testing.T) {
	// The random part of the name has 1 to 10 digits, so the path has at least 104 bytes.
	setTempDirOfLength(t, 104-len("/stint-0/s"))
	recorder := &fatalRecorder{TB: t}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		SocketPath(recorder)
	}()
	<-ended
	if want := "macOS allows 103: set TMPDIR"; !strings.Contains(recorder.message, want) {
		t.Errorf("the test ends with %q, want %q", recorder.message, want)
	}
}
