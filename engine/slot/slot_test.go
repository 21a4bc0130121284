package slot

import (
	"math/rand/v2"
	"testing"
)

func TestSlotsAreThoseOfRedis(t *testing.T) {
	for key, want := range map[string]uint16{
		"123456789": 0x31C3, "foo": 12182, "somekey": 11058, "foo{hash_tag}": 2515, "": 0, // from CLUSTER KEYSLOT
	} {
		if got := Redis([]byte(key)); got != want || Of([]byte(key)) != want {
			t.Errorf("%q: got %d and %d, want %d", key, got, Of([]byte(key)), want)
		}
	}
}

func TestWhatIsHashed(t *testing.T) {
	for key, hashed := range map[string]string{
		"{user}.a": "user", "a{}{b}": "a{}{b}", "a{{b}}c": "{b", "a{b}{c}": "b", "a}{b": "a}{b",
		"api:(10.0.0.0/8)alice": "api:alice", "api:(2001:db8::/32)alice": "api:alice", "@login:(10.0.0.1)(::1)a": "@login:a",
		"api:(10.0.0.0/8){alice}": "alice", "api:(beef)a": "api:(beef)a", "api:(10.0.0.0/8": "api:(10.0.0.0/8", "api:": "api:",
		"a:b:(10.0.0.1)c": "a:b:(10.0.0.1)c",
	} {
		if got, want := Of([]byte(key)), updateCRC16(0, []byte(hashed))%Count; got != want {
			t.Errorf("%q: got %d, want %d, that of %q", key, got, want, hashed)
		}
	}
}

func FuzzACounterOfANetworkIsInTheSlotOfItsKey(f *testing.F) {
	f.Add([]byte("alice"))
	f.Add([]byte("(1.2.3.4){a}"))
	f.Fuzz(func(t *testing.T, key []byte) {
		if got, want := Of(append([]byte("api:(10.0.0.0/8)"), key...)), OfNamed([]byte("api"), key); got != want {
			t.Errorf("%q: got %d, want %d", key, got, want)
		}
	})
}

func TestHashingDoesNotAllocate(t *testing.T) {
	name, key := []byte("api"), []byte("alice")
	if n := testing.AllocsPerRun(100, func() { OfNamed(name, key) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestTheChecksumIsThatOfOneBitAtATime(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for size := range 40 {
		data := make([]byte, size)
		random.Read(data)
		start := uint16(random.Uint64())
		want := start
		for _, b := range data {
			want ^= uint16(b) << 8
			for range 8 {
				want = want<<1 ^ want>>15*0x1021
			}
		}
		if got := updateCRC16(start, data); got != want {
			t.Errorf("%x after %x: got %x, want %x", data, start, got, want)
		}
	}
}
