package watch

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// promise is how long a reload may take. Tests run on virtual time.
const promise = 3 * time.Second

// rig is a watched file whose Load takes any content but none.
type rig struct {
	*testing.T
	*File

	mu      sync.Mutex
	logged  bytes.Buffer
	inUse   string
	loads   int
	results []Result
	during  func(context.Context) error // runs between the read and Confirm
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t testing.TB, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

// newRig has read path for the first time, and does not poll yet.
func newRig(t *testing.T, path string) *rig {
	r := &rig{T: t}
	r.File = New(Source{Option: "x", Path: path, Load: r.load}, true, slog.New(slog.NewTextHandler(r, nil)), func(_ context.Context, result Result) {
		r.locked(func() { r.results = append(r.results, result) })
	})
	r.inUse = string(takeSnapshot([]string{path})[0].data)
	return r
}

func watched(t *testing.T, text string) *rig {
	path := filepath.Join(t.TempDir(), "file")
	write(t, path, text)
	return newRig(t, path).run()
}

func (r *rig) run() *rig {
	var watcher sync.WaitGroup
	watcher.Go(func() { r.Watch(r.Context()) })
	r.Cleanup(watcher.Wait)
	r.pass(pollInterval / 3) // so that no step of a test coincides with a poll
	return r
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) Write(b []byte) (n int, err error) {
	r.locked(func() { n, err = r.logged.Write(b) })
	return n, err
}

func (r *rig) load(ctx context.Context, a Attempt) error {
	var during func(context.Context) error
	r.locked(func() { r.loads, during = r.loads+1, r.during })
	data, err := os.ReadFile(r.Path)
	if err == nil && len(data) == 0 {
		err = errors.New("empty")
	}
	if err == nil && during != nil {
		err = during(ctx)
	}
	if err == nil {
		err = a.Confirm()
	}
	if err != nil {
		a.Failed("rejected", r.log, err)
		return err
	}
	r.locked(func() { r.inUse = string(data) })
	return nil
}

func (r *rig) onLoad(f func(context.Context) error) { r.locked(func() { r.during = f }) }

func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) edit(text string) { write(r, r.Path, text) }

func (r *rig) rename(text string) {
	write(r, r.Path+".new", text)
	must(r, os.Rename(r.Path+".new", r.Path))
}

// after waits, and checks the content in use, the state, and the number of errors in the log.
func (r *rig) after(d time.Duration, inUse string, failing bool, errs int) {
	r.Helper()
	r.pass(d)
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, f := r.State(); r.inUse != inUse || f != failing || strings.Count(r.logged.String(), "level=ERROR") != errs {
		r.Fatalf("%q is in use, failing %t; want %q, %t and %d errors:\n%s", r.inUse, f, inUse, failing, errs, &r.logged)
	}
}

func (r *rig) wantLoads(n int) {
	r.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.loads != n {
		r.Fatalf("%d loads, want %d", r.loads, n)
	}
}

func TestEveryKindOfChangeIsLoadedOnce(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"in place": func(r *rig) { r.edit("new\n") },
		"rename":   func(r *rig) { r.rename("new\n") },
		"delete and recreate": func(r *rig) {
			must(r, os.Remove(r.Path))
			r.pass(pollInterval)
			r.edit("new\n")
		},
		"same size and time": func(r *rig) {
			info, err := os.Stat(r.Path)
			must(r, err)
			r.edit("new\n")
			must(r, os.Chtimes(r.Path, info.ModTime(), info.ModTime()))
		},
		"slow writer": func(r *rig) {
			for _, part := range []string{"", "n", "ne", "new"} {
				r.edit(part)
				r.pass(pollInterval)
			}
			r.edit("new\n")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := watched(t, "old\n")
				change(r)
				r.after(promise, "new\n", false, 0)
				r.pass(time.Minute)
				r.wantLoads(1)
				if len(r.results) != 1 || r.results[0] != (Result{Change, "x", r.Path, nil}) {
					t.Errorf("results: %+v", r.results)
				}
			})
		})
	}
}

func TestTheSameContentIsNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := watched(t, "old\n")
		r.rename("old\n")
		r.after(time.Minute, "old\n", false, 0)
		r.wantLoads(0)
	})
}

func TestAChangeBeforeTheFirstPollIsNotMissed(t *testing.T) {
	for want, change := range map[string]func(*rig){
		"new\n": func(r *rig) {
			r.Opened()
			r.rename("new\n")
		},
		"old\n": func(r *rig) { // the first read has seen a change that is undone at once
			r.inUse = "other\n"
			r.rename("old\n")
			r.Opened()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			write(t, path, "old\n")
			r := newRig(t, path)
			change(r)
			r.run().after(promise, want, false, 0)
		})
	}
}

func TestABadFileFailsOnceAndRecovers(t *testing.T) {
	const old = "a: 100\nb: 200\n"
	for name, spoil := range map[string]func(*rig){
		"empty":   func(r *rig) { r.edit("") },
		"missing": func(r *rig) { must(r, os.Remove(r.Path)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := watched(t, old)
				spoil(r)
				r.after(promise, old, true, 1)
				r.after(time.Minute, old, true, 1)
				r.edit(old)
				r.after(promise, old, false, 1)
				if len(r.results) != 2 || r.results[0].Err == nil || r.results[1].Err != nil {
					t.Errorf("results: %+v", r.results)
				}
			})
		})
	}
}

// Editors write in place, and some leave out the final newline.
func TestAShorterFileIsLoaded(t *testing.T) {
	const old = "a: 100\nb: 200\n"
	for _, edited := range []string{"a: 100\n", "a: 100\nb: 2", "a: 5"} {
		synctest.Test(t, func(t *testing.T) {
			r := watched(t, old)
			r.edit(edited)
			r.after(settleTime, old, false, 0)
			r.after(promise, edited, false, 0)

			r = watched(t, old)
			r.edit(edited)
			must(t, r.Reload(t.Context(), Signal))
			r.after(0, edited, false, 0)
		})
	}
}

func TestARequestIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := watched(t, "a\nb\nc\n")
		r.rename("a\nb\n")
		must(t, r.Reload(t.Context(), Signal))
		r.after(time.Minute, "a\nb\n", false, 0)
		r.wantLoads(1)

		r.rename("a\n")
		r.onLoad(func(context.Context) error { return errors.New("no quorum") })
		if r.Reload(t.Context(), Signal) == nil {
			t.Fatal("no error")
		}
		r.onLoad(nil)
		r.after(promise, "a\n", false, 1)
	})
}

func TestAWriterDuringARequestFailsIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	write(t, path, "old\n")
	r := newRig(t, path)
	r.onLoad(func(context.Context) error { return os.WriteFile(path, []byte("newer\n"), 0o600) })
	if err := r.Reload(t.Context(), Signal); err != errChanged {
		t.Errorf("a write during the reload: %v", err)
	}
}

func TestAPassingFailureIsRetriedQuietly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := watched(t, "old\n")
		r.onLoad(func(context.Context) error { return errors.New("not valid at " + time.Now().String()) })
		r.edit("new\n")
		r.after(5*time.Minute, "old\n", true, 1)
		r.wantLoads(33) // after 0, 1, 3, 7 and 15 s, then every 10 s
		r.onLoad(nil)
		r.after(maxRetryDelay, "new\n", false, 1)
	})
}

func TestAWriterDuringALoadPostponesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := watched(t, "old\n")
		r.onLoad(func(context.Context) error {
			r.onLoad(nil)
			return os.WriteFile(r.Path, []byte("newest\n"), 0o600)
		})
		r.edit("new\n")
		r.after(pollInterval+settleTime, "old\n", false, 0)
		r.wantLoads(1)
		r.after(promise, "newest\n", false, 0)
	})
}

func TestAFileThatNeverSettlesFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := watched(t, "old\n")
		for i := range 100 {
			r.edit(strconv.Itoa(i) + "\n")
			r.pass(pollInterval)
		}
		r.after(0, "old\n", true, 1)
		r.after(promise, "99\n", false, 1)
	})
}

func TestALoadThatWaitsEndsWithTheWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := watched(t, "old\n")
		r.onLoad(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		r.edit("new\n")
		r.after(promise, "old\n", false, 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := r.Reload(ctx, Signal); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second reload: %v", err)
		}
	})
}

func BenchmarkPoll(b *testing.B) {
	for _, size := range []int{4 << 10, maxBytes} {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			path := filepath.Join(b.TempDir(), "file")
			write(b, path, strings.Repeat("x", size))
			f := New(Source{Path: path}, true, nil, nil)
			for b.Loop() {
				f.poll(b.Context())
			}
		})
	}
}
