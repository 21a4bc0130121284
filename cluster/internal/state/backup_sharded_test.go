package state

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

const setKeys = 12

var setIDs = []int{1, 2, 4}

func ownerInSet(n uint16) int { return setIDs[int(n)*len(setIDs)/slot.Count] }

// shardsToBackUp returns three shards. Each has every key, with as many units as its ID, a policy and a script with
// its ID in the name, and a blocked network with its ID in the address. So a restored state shows where each part is from.
func shardsToBackUp(t testing.TB) (all []*State) {
	for _, id := range setIDs {
		s := newState(t, false)
		s.meta.Settings = Settings{ClusterID: fmt.Sprint("production-", id), Level: shardsLevel}
		s.level.Store(shardsLevel)
		s.pinScript(fmt.Append(nil, "return ", id))
		sh := &Shard{Set: "production", ID: id, Catalog: Catalog{
			Version: uint64(10 * (id % 4)), LastID: 5, Plan: Runs{{0, 9, Slot{Owner: 2}}}, Moves: 10, ScriptFlushes: 3,
		}}
		for _, id := range setIDs {
			sh.Catalog.Members = append(sh.Catalog.Members, ShardMember{ID: id, Cluster: fmt.Sprint("production-", id), Nodes: []Server{{Addr: "production:6391"}}, Leaving: id == 4})
		}
		for n := range uint16(slot.Count) {
			sh.Slots[n] = Slot{Epoch: 1, Owner: 1} // outdated
			if ownerInSet(n) == id {
				sh.Slots[n] = Slot{uint32(id), uint16(id), Owned}
			}
		}
		s.setShard(sh)
		tx := s.o.Keyspace.Begin(1e18 + int64(id%4))
		for i := range setKeys {
			take(tx, fmt.Sprint("k", i), int64(id))
		}
		for _, name := range []string{"all", fmt.Sprint("p", id)} {
			p, _ := policy.Parse([]byte(name), bytes.Fields([]byte("10 1/h")))
			if err := tx.SetPolicy(p); err != nil {
				t.Fatal(err)
			}
		}
		if err := engine.NetworkLayersOf(tx, tx.Policy([]byte("all")), netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", id))).Push(engine.Override{Rule: policy.Block, Until: engine.Forever}, false); err != nil {
			t.Fatal(err)
		}
		tx.End()
		all = append(all, s)
	}
	return all
}

func streamOf(t testing.TB, s *State) []byte {
	var b sink
	snapshot, err := s.Snapshot()
	if err == nil {
		err = snapshot.Persist(&b)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func joined(t testing.TB, shards []*State) ([]byte, error) {
	var list []ShardSnapshot
	for _, s := range shards {
		b := streamOf(t, s)
		list = append(list, ShardSnapshot{s.Shard().ID, int64(len(b)), bytes.NewReader(b)})
	}
	r, err := JoinShards(list)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func setBackup(t testing.TB) []byte {
	b, err := joined(t, shardsToBackUp(t))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func clusterAt(t testing.TB, level int) *State {
	s := newState(t, false)
	s.meta.Settings = Settings{ClusterID: "staging", Level: level}
	return s
}

// restoredFrom returns a new cluster that has begun with a shard of a backup, and the file that it has imported.
func restoredFrom(t *testing.T, backup []byte, id int) (*State, []byte) {
	t.Helper()
	var file bytes.Buffer
	if err := WriteRestored(&file, bytes.NewReader(backup), id); err != nil {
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
	return s, file.Bytes()
}

func TestRestoreTakesEachKeyFromItsOwnerAndTheCatalogFromTheFirstShard(t *testing.T) {
	backup := setBackup(t)
	whole, err := CheckBackup(bytes.NewReader(backup))
	if err != nil || len(whole.Set.Shards) != 3 || whole.Set.Shards[2].Shard != 4 || whole.Set.Shards[2].Slots != 5461 {
		t.Fatalf("%+v, %v", whole, err)
	}
	for _, id := range []int{0, 1, 2, 4} {
		s, file := restoredFrom(t, backup, id)
		if latest := s.o.Keyspace.Latest(); latest != 1e18+2 {
			t.Errorf("shard %d: the latest time is %d", id, latest)
		}
		tx, found := s.o.Keyspace.Begin(1e18), 0
		for i := range setKeys {
			key := fmt.Append(nil, "k", i)
			want := ownerInSet(slot.Of(key))
			if id != 0 && id != want {
				want = 0
			} else {
				found++
			}
			if got, _ := tx.Inspect(key); got.Used != int64(want) {
				t.Errorf("shard %d: %s has %d units, want %d", id, key, got.Used, want)
			}
		}
		catalog := fmt.Sprintf("%d %t %s %s", len(tx.Policies()), tx.Policy([]byte("p1")) != nil, tx.Overrides(nil), s.scripts.list())
		tx.End()
		if want := "2 true [all:10.1.0.0/16] [return 1]"; catalog != want || found == 0 {
			t.Errorf("shard %d has %d keys and the catalog %s, want %s", id, found, catalog, want)
		}
		info, err := CheckBackup(bytes.NewReader(file))
		if err != nil || info.Shard != id || (s.Shard() == nil) != (id == 0) || (id == 0 && (info.Keys != whole.Keys || info.Bytes != whole.Bytes)) {
			t.Errorf("shard %d: %+v, %v from %+v", id, info, err, whole)
		}
		if bytes.Contains(file, []byte("production")) {
			t.Errorf("shard %d knows of the original: %.600q", id, file)
		}
	}
}

func TestRestoredShardsFormANewSet(t *testing.T) {
	backup := setBackup(t)
	first, _ := restoredFrom(t, backup, 1)
	if other, _ := restoredFrom(t, setBackup(t), 1); other.Shard().Set == first.Shard().Set {
		t.Error("the shards of two backups belong together")
	}
	for _, id := range setIDs {
		s, _ := restoredFrom(t, backup, id)
		sh := s.Shard()
		if c := sh.Catalog; sh.Set != first.Shard().Set || sh.ID != id || c.Plan != nil || c.Moves != 0 || c.LastID != 5 || c.ScriptFlushes != s.scriptFlushes ||
			fmt.Sprint(c.Members) != fmt.Sprint([]ShardMember{{ID: 1}, {ID: 2}, {ID: 4}}) {
			t.Errorf("shard %d of %s has the catalog %+v", sh.ID, sh.Set, c)
		}
		for n, got := range sh.Slots {
			owner := ownerInSet(uint16(n))
			if int(got.Owner) != owner || int(got.Epoch) != owner || !got.Settled() || sh.Ownership().Slots.Has(uint16(n)) != (owner == id) {
				t.Fatalf("shard %d has slot %d as %+v", id, n, got)
			}
		}
		if copied := first.CatalogSince(sh.Catalog.Version); id != 1 && (!copied.Whole || copied.Catalog.Version <= 20) {
			t.Errorf("shard %d at version %d would get version %d, whole: %t", id, sh.Catalog.Version, copied.Catalog.Version, copied.Whole)
		}
	}
	if err := WriteRestored(io.Discard, bytes.NewReader(backup), 3); !strings.Contains(fmt.Sprint(err), "no shard 3") {
		t.Errorf("a shard that was removed: %v", err)
	}
}

// unchecked makes a container as JoinShards does, of any snapshots.
func unchecked(t testing.TB, shards []*State) []byte {
	var b bytes.Buffer
	m, streams := manifest{ID: "new"}, []byte(nil)
	for _, s := range shards {
		stream := streamOf(t, s)
		m.Shards, streams = append(m.Shards, manifestEntry{s.Shard().ID, int64(len(stream))}), append(streams, stream...)
	}
	if err := writeManifest(&b, m); err != nil {
		t.Fatal(err)
	}
	return append(b.Bytes(), streams...)
}

func TestSnapshotsThatDoNotFitAreNoBackup(t *testing.T) {
	last := func(change func(*Shard)) func([]*State) []*State {
		return func(all []*State) []*State { change(all[2].Shard()); return all }
	}
	for want, spoil := range map[string]func([]*State) []*State{
		"shard 1 is missing":                     func(all []*State) []*State { return all[1:] },
		"shard 2 is missing":                     func(all []*State) []*State { return []*State{all[0], all[2]} },
		"shard 4 is out of order, after shard 4": func(all []*State) []*State { return append(all, all[2]) },
		"shard 4 does not belong":                last(func(s *Shard) { s.Set = "another" }),
		"shard 3 does not belong":                last(func(s *Shard) { s.ID = 3 }),
		"shards 1 and 4 both own slot 7":         last(func(s *Shard) { s.Slots[7].Hold = Owned }),
		"no shard owns slot 16383":               last(func(s *Shard) { s.Slots[16383].Hold = Absent }),
		"slot 7 is being moved on shard 4":       last(func(s *Shard) { s.Slots[7].Hold = Incoming }),
		"slot 16383 is being moved on shard ":    last(func(s *Shard) { s.Slots[16383].Hold = Sealed }),
	} {
		shards := spoil(shardsToBackUp(t))
		file, out := unchecked(t, shards), new(bytes.Buffer)
		_, taking := joined(t, shards)
		_, checking := CheckBackup(bytes.NewReader(file))
		for _, err := range []error{taking, checking, WriteRestored(out, bytes.NewReader(file), 0), WriteRestored(out, bytes.NewReader(file), 1)} {
			if !errors.Is(err, ErrOwners) || !strings.Contains(err.Error(), want) || out.Len() > 0 {
				t.Errorf("%v and %d bytes, want %q", err, out.Len(), want)
			}
		}
	}
}

func TestAClusterBeginsOnlyWithWhatRestoreHasMade(t *testing.T) {
	for want, file := range map[string][]byte{"snapshot of shard 2 alone": streamOf(t, shardsToBackUp(t)[1]), "stint restore --shard": setBackup(t)} {
		if _, _, err := clusterAt(t, engine.FormatLevel).Adopt(bytes.NewReader(file)); !errors.Is(err, ErrUnrestored) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestDamageToABackupOfShardsIsFound(t *testing.T) {
	whole := setBackup(t)
	for i := 0; i < len(whole); i += 1 + i/128*2 { // densely in the manifest
		damaged := bytes.Clone(whole)
		damaged[i] ^= 1
		for _, file := range [][]byte{damaged, whole[:i]} {
			if _, err := CheckBackup(bytes.NewReader(file)); err == nil {
				t.Fatalf("damage at byte %d of %d is not found", i, len(file))
			}
		}
	}
	for want, file := range map[string][]byte{
		"truncated, and shard 4 is missing":                 whole[:bytes.LastIndex(whole, []byte(StreamMagic))],
		"shard 4: the snapshot is corrupt: it is truncated": whole[:len(whole)-1],
		"unexpected trailing data":                          append(bytes.Clone(whole), '\n'),
	} {
		if _, err := CheckBackup(bytes.NewReader(file)); !errors.Is(err, ErrStream) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// FuzzBackupOfShards mutates the file, and also the JSON inside its checksums. Whatever passes can be restored.
func FuzzBackupOfShards(f *testing.F) {
	const second = `{"encoding":8,"shard":{"set":"s","id":2,"slots":[[9,16383,2,2,1]]}}`
	f.Add(setBackup(f), "", "")
	f.Add([]byte{}, `{"id":"x","shards":[{"id":1},{"id":2}]}`,
		`{"encoding":8,"shard":{"set":"s","id":1,"catalog":{"members":[{"id":1},{"id":2}]},"slots":[[0,8,1,1,1]]}}`+"\n"+second)
	f.Fuzz(func(t *testing.T, file []byte, list, heads string) {
		if list != "" {
			file = framed(t, list, strings.Split(heads, "\n"), file)
		}
		info, err := CheckBackup(bytes.NewReader(file))
		if err != nil || info.Set == nil {
			return
		}
		slots := 0
		for _, s := range append(info.Set.Shards, BackupInfo{}) {
			var out bytes.Buffer
			if err := WriteRestored(&out, bytes.NewReader(file), s.Shard); err != nil {
				t.Fatal(err)
			}
			got, err := CheckBackup(&out)
			if err != nil || got.Slots != s.Slots || (s.Shard == 0 && got.Keys != info.Keys) {
				t.Fatalf("%+v becomes %+v, %v", s, got, err)
			}
			slots += got.Slots
		}
		if slots != slot.Count {
			t.Fatalf("the shards own %d slots", slots)
		}
	})
}

// framed makes a container with right checksums, and with right sizes where the list has none.
func framed(t *testing.T, list string, heads []string, chunk []byte) []byte {
	var m manifest
	_ = json.Unmarshal([]byte(list), &m) // as much as can be read
	var streams, file bytes.Buffer
	for i, h := range heads {
		before := streams.Len()
		streams.WriteString(StreamMagic + "\x01")
		err := errors.Join(writeFrame(&streams, frameKindHeader, []byte(h)), writeFrame(&streams, frameKindChunk, chunk),
			writeFrame(&streams, frameKindTrailer, fmt.Appendf(nil, `{"bytes":%d}`, len(chunk))))
		if err != nil {
			t.Fatal(err)
		}
		if i < len(m.Shards) && m.Shards[i].Bytes == 0 {
			m.Shards[i].Bytes = int64(streams.Len() - before)
		}
	}
	if err := writeManifest(&file, m); err != nil {
		t.Fatal(err)
	}
	return append(file.Bytes(), streams.Bytes()...)
}

// shardsLevel is the lowest format level in the stored data of a shard.
const shardsLevel = 8
