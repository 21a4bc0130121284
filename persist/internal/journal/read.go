package journal

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// ErrVersion means that a newer program has written the journal.
var ErrVersion = errors.New("is of a newer format")

// Read calls use with each record, starting at from. It stops without an error at the first missing record or torn
// write. level is the highest format level that use understands. A record is valid only during the call.
func Read(file io.ReaderAt, size int64, from Position, level uint16, use func(record []byte) error) error {
	blocks, err := findBlocks(file, size, from.Stream, level)
	if err != nil {
		return err
	}
	var parts []io.Reader
	left := int64(0)
	for number, skip := from.Offset/blockData, int64(from.Offset%blockData); ; number, skip = number+1, 0 {
		at, ok := blocks[number]
		if !ok {
			break
		}
		n := max(0, min(blockData, size-at)-skip)
		parts, left = append(parts, io.NewSectionReader(file, at+skip, n)), left+n
		if n < blockData-skip {
			break // the file is truncated
		}
	}
	stream := bufio.NewReaderSize(io.MultiReader(parts...), 64<<10)
	var head [frameHeader]byte
	var record []byte
	for left > frameHeader {
		if _, err := io.ReadFull(stream, head[:]); err != nil {
			return err
		}
		n := int64(order.Uint32(head[:]))
		left -= frameHeader + n
		if n == 0 || left < 0 {
			break
		}
		record = slices.Grow(record[:0], int(n))[:n]
		if _, err := io.ReadFull(stream, record); err != nil {
			return err
		}
		if crc32.Checksum(record, castagnoli)^from.salt() != order.Uint32(head[4:]) {
			break
		}
		if err := use(record); err != nil {
			return err
		}
		from.Offset += uint64(frameHeader + n)
	}
	return nil
}

// findBlocks maps each block number of a stream to the file offset of the block's data.
func findBlocks(file io.ReaderAt, size int64, stream uint64, level uint16) (map[uint64]int64, error) {
	blocks := map[uint64]int64{}
	var b [blockHeader]byte
	for at := int64(0); at+blockHeader <= size; at += BlockSize {
		if _, err := file.ReadAt(b[:], at); err != nil {
			return nil, err
		}
		h, ok := parseHeader(b[:])
		if !ok || h.stream != stream {
			continue
		}
		if h.version > version || h.level > level {
			return nil, fmt.Errorf("%w: version %d and level %d, and this program reads up to %d and %d", ErrVersion, h.version, h.level, version, level)
		}
		blocks[h.number] = at + blockHeader
	}
	return blocks, nil
}
