package state

import (
	"bytes"
	"io"
	"strconv"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
)

func TestEachShardIsRewoundByItsOwnOffset(t *testing.T) {
	const hour = int64(time.Hour)
	now := time.Date(2030, 3, 10, 0, 0, 0, 0, time.UTC).UnixNano()
	shards, keys := shardsToBackUp(t), map[int][]byte{}
	for n := 0; len(keys) < len(shards); n++ {
		key := []byte("ttl" + strconv.Itoa(n))
		keys[ownerInSet(slot.Of(key))] = key
	}
	for i, ahead := range []int64{0, 8 * hour, 100 * hour} {
		ks := shards[i].o.Keyspace
		ks.Advance(now + ahead)
		tx := ks.Begin(now + ahead)
		if err := tx.Set(keys[setIDs[i]], []byte("v"), now+ahead+hour); err != nil {
			t.Fatal(err)
		}
		tx.End()
	}
	backup, err := joined(t, shards)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range append([]int{0}, setIDs[:]...) {
		var file bytes.Buffer
		if err := WriteRewound(&file, bytes.NewReader(backup), id, now); err != nil {
			t.Fatal(err)
		}
		s := clusterAt(t, engine.FormatLevel)
		snapshot, _, err := s.Adopt(bytes.NewReader(file.Bytes()))
		if err == nil {
			err = s.Restore(io.NopCloser(snapshot))
		}
		if err != nil {
			t.Fatal(err)
		}
		tx := s.o.Keyspace.Begin(0)
		for owner, key := range keys {
			end, found := tx.Expiry(key)
			if want := id == 0 || id == owner; found != want || (found && end != now+hour) || tx.Now() != now {
				t.Errorf("shard %d is %v ahead, and the key of shard %d ends in %v (found: %t)", id, time.Duration(tx.Now()-now), owner, time.Duration(end-now), found)
			}
		}
		tx.End()
	}
}
