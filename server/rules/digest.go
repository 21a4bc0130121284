package rules

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"go.yaml.in/yaml/v3"
)

// nodeDigest hashes YAML nodes. Servers compare digests across releases, so the bytes that are hashed must not
// change.
type nodeDigest struct {
	hash hash.Hash
	head []byte // reused for each node
}

// addToDigest folds a YAML document into the digest of the rules.
func (f *fileParser) addToDigest(document *yaml.Node) {
	d := f.continueDigest()
	d.writeNode(document, false)
	f.digest = d.sum()
}

// continueDigest returns a hasher for the next document, seeded with the digest of the earlier documents.
func (f *fileParser) continueDigest() *nodeDigest {
	d := &nodeDigest{hash: sha256.New()}
	d.hash.Write(f.digest[:])
	return d
}

func (d *nodeDigest) sum() [sha256.Size]byte { return [sha256.Size]byte(d.hash.Sum(nil)) }

func (d *nodeDigest) writeNode(n *yaml.Node, isKey bool) {
	d.writeNodeHeader(n, isKey, len(n.Content))
	for i, inner := range n.Content {
		d.writeNode(inner, n.Kind == yaml.MappingNode && i%2 == 0)
	}
}

// writeNodeHeader hashes a node without its children, which the caller hashes next. It omits details of notation:
// comments, positions, quotes, the notation of null, and all tags except !!binary and !!merge.
func (d *nodeDigest) writeNodeHeader(n *yaml.Node, isKey bool, children int) {
	value, shape := n.Value, byte('s')
	switch {
	case n.Kind == yaml.MappingNode:
		shape = 'm'
	case n.Kind == yaml.SequenceNode:
		shape = 'l'
	case n.Kind == yaml.AliasNode:
		shape = 'a'
	case n.Kind == yaml.DocumentNode:
		shape = 'd'
	case n.Tag == "!!binary":
		shape = 'b'
	case n.Tag == "!!merge":
		shape = '<'
	case isNull(n) && !isKey:
		value, shape = "", 'n'
	}
	b := append(d.head[:0], shape)
	for _, text := range [...]string{n.Anchor, value} {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	d.head = binary.AppendUvarint(b, uint64(children))
	d.hash.Write(d.head)
}
