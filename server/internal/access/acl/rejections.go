package acl

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

const (
	windowSeconds = 60
	// maxReported bounds the result of Rejections.Recent, which nodes send to each other.
	maxReported = 20
)

// Rejections counts the rejected logins of the last minute. The zero value is ready, and safe for concurrent use.
//
// It keeps about 300 bytes for each store.Login. Callers must name only configured users, which bounds the memory and keeps
// out a password that was typed as the user name.
type Rejections struct {
	mu      sync.Mutex
	start   time.Time // second 0, on the monotonic clock
	sweptAt int64     // second of the last sweep
	windows map[store.Login]*rejectionWindow
}

// rejectionWindow is a ring with one count for each second up to latest.
type rejectionWindow struct {
	latest int64
	counts [windowSeconds]uint32
}

// advance clears the seconds that have left the window.
func (w *rejectionWindow) advance(now int64) {
	for second := max(w.latest, now-windowSeconds) + 1; second <= now; second++ {
		w.counts[second%windowSeconds] = 0
	}
	w.latest = now
}

// Add counts a rejected login.
func (r *Rejections) Add(login store.Login) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.windows == nil {
		r.start, r.windows = time.Now(), map[store.Login]*rejectionWindow{}
	}
	now := r.currentSecond()
	if now-r.sweptAt >= windowSeconds { // reloads can bring ever new names
		maps.DeleteFunc(r.windows, func(_ store.Login, w *rejectionWindow) bool { return now-w.latest >= windowSeconds })
		r.sweptAt = now
	}
	w := r.windows[login]
	if w == nil {
		w = new(rejectionWindow)
		r.windows[login] = w
	}
	w.advance(now)
	w.counts[now%windowSeconds]++
}

func (r *Rejections) currentSecond() int64 { return int64(time.Since(r.start) / time.Second) }

// Recent returns the logins that were rejected most often in the last minute, in that order.
func (r *Rejections) Recent() (all []store.RejectedLogins) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.currentSecond()
	for login, w := range r.windows {
		w.advance(now)
		rejected := store.RejectedLogins{Login: login}
		for _, n := range w.counts {
			rejected.Count += int64(n)
		}
		if rejected.Count > 0 {
			all = append(all, rejected)
		} else {
			delete(r.windows, login)
		}
	}
	slices.SortFunc(all, CompareRejected)
	return all[:min(len(all), maxReported)]
}

// CompareRejected puts the most often rejected login first.
func CompareRejected(a, b store.RejectedLogins) int {
	return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.User, b.User))
}
