package engine

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestARefundWithAnIDCountsOnce(t *testing.T) {
	for _, spec := range append([]string{billedSpec}, dailySpecs...) {
		t.Run(spec, func(t *testing.T) {
			eachSite(t, 0, func(s *site) {
				refund := func(id string) {
					s.do(func(tx *Tx) {
						if _, err := tx.RefundOnce(apiKey("k"), 7, limit.Taken{}, []byte(id), 60*second); err != nil {
							s.t.Fatal(err)
						}
					})
				}
				s.setPolicy(spec)
				s.take("k", "a", 60, ReasonOK)
				refund("a")
				s.failOver()
				refund("a")
				s.wantUsed("k", 53)
				refund("b")
				s.wantUsed("k", 46)
				s.take("k", "b", 1, ReasonOK)
			})
		})
	}
}

func TestConcurrentCopiesOfARefundCountOnce(t *testing.T) {
	ks, key := newKeyspace(t, Options{}), []byte("k")
	window := limit.WindowLimit{Limit: 1000, Period: 3600 * second}
	at(ks, t0, func(tx *Tx) { _, _ = tx.Window(limit.KindFixed, key, window, 1000, limit.Consume) })
	var senders sync.WaitGroup
	for range 8 {
		senders.Go(func() {
			for id := range 100 {
				at(ks, t0, func(tx *Tx) { _, _ = tx.RefundOnce(key, 1, limit.Taken{}, fmt.Append(nil, id), second) })
			}
		})
	}
	senders.Wait()
	at(ks, t0, func(tx *Tx) {
		if r, err := tx.Refund(key, 0, limit.Taken{}); r.Remaining != 100 || err != nil {
			t.Errorf("after 100 refunds: %+v, %v", r, err)
		}
	})
}
