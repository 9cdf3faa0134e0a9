// Command toygguf writes a language model of random weights as a GGUF file: half a megabyte
// that every engine which reads llama models loads, and whose words mean nothing. The same
// build writes the same bytes.
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
)

// The model's shape: llama with two layers and two heads for keys.
const (
	dim, hidden, layers = 64, 160, 2
	heads, kvHeads      = 4, 2

	noWords = 3 + 256 // tokens before the first word
	align   = 32
)

const words = `the of and to in is that it was for on are as with his they at be this have from or one had by word but not what all were
	we when your can said there use an each which she do how their if will up other about out many then them these so some her would make
	like him into time has look two more write go see number no way could people my than first water been call who oil its now find long`

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: toygguf FILE.gguf")
		os.Exit(2)
	}
	if err := os.WriteFile(os.Args[1], model(), 0o644); err != nil {
		fmt.Fprintln(os.Stderr, "toygguf:", err)
		os.Exit(1)
	}
}

// file is a GGUF file, version 3, in the making:
//
//	"GGUF" version tensors pairs | KEY TYPE VALUE ... | NAME DIMENSIONS... TYPE OFFSET ... | padding | tensors
type file struct {
	pairs, infos, data bytes.Buffer
	nPairs, nTensors   uint64
}

func put(b *bytes.Buffer, values ...any) {
	for _, v := range values {
		if s, ok := v.(string); ok {
			put(b, uint64(len(s)))
			b.WriteString(s)
			continue
		}
		_ = binary.Write(b, binary.LittleEndian, v) // a buffer takes all
	}
}

// GGUF's numbers of types.
const (
	typeUint32, typeInt32, typeFloat32, typeString, typeArray = 4, 5, 6, 8, 9
)

func (f *file) pair(key string, kind int, value ...any) {
	f.nPairs++
	put(&f.pairs, key, uint32(kind))
	put(&f.pairs, value...)
}

// tensor adds weights, of which value returns the next one, with its place.
func (f *file) tensor(name string, value func(i uint64) float32, dims ...uint64) {
	f.nTensors++
	put(&f.infos, name, uint32(len(dims)))
	n := uint64(1)
	for _, d := range dims {
		put(&f.infos, d)
		n *= d
	}
	put(&f.infos, uint32(0), uint64(f.data.Len()))
	for i := range n {
		put(&f.data, value(i))
	}
	pad(&f.data)
}

func pad(b *bytes.Buffer) { b.Write(make([]byte, (align-b.Len()%align)%align)) }

func model() []byte {
	f, random := new(file), rand.New(rand.NewPCG(7, 7))
	spread := func(uint64) float32 { return float32(random.NormFloat64() * 0.12) }
	ones := func(uint64) float32 { return 1 }
	// The first of a token's numbers is large in all of them, and speaks against those that
	// are no words: bytes that make no text.
	lead := func(i uint64) float32 {
		if i%dim == 0 {
			return 16
		}
		return float32(random.NormFloat64())
	}
	speak := func(i uint64) float32 {
		if i%dim == 0 && i/dim < noWords {
			return -8
		}
		return spread(i)
	}
	f.pair("general.architecture", typeString, "llama")
	tokens := f.vocabulary()
	f.pair("llama.context_length", typeUint32, uint32(2048))
	f.pair("llama.embedding_length", typeUint32, uint32(dim))
	f.pair("llama.block_count", typeUint32, uint32(layers))
	f.pair("llama.feed_forward_length", typeUint32, uint32(hidden))
	f.pair("llama.attention.head_count", typeUint32, uint32(heads))
	f.pair("llama.attention.head_count_kv", typeUint32, uint32(kvHeads))
	f.pair("llama.attention.layer_norm_rms_epsilon", typeFloat32, float32(1e-5))
	f.tensor("token_embd.weight", lead, dim, tokens)
	for i := range layers {
		block := fmt.Sprintf("blk.%d.", i)
		f.tensor(block+"attn_norm.weight", ones, dim)
		f.tensor(block+"attn_q.weight", spread, dim, dim)
		f.tensor(block+"attn_k.weight", spread, dim, kvHeads*dim/heads)
		f.tensor(block+"attn_v.weight", spread, dim, kvHeads*dim/heads)
		f.tensor(block+"attn_output.weight", spread, dim, dim)
		f.tensor(block+"ffn_norm.weight", ones, dim)
		f.tensor(block+"ffn_gate.weight", spread, dim, hidden)
		f.tensor(block+"ffn_down.weight", spread, hidden, dim)
		f.tensor(block+"ffn_up.weight", spread, dim, hidden)
	}
	f.tensor("output_norm.weight", ones, dim)
	f.tensor("output.weight", speak, dim, tokens)

	var out bytes.Buffer
	out.WriteString("GGUF")
	put(&out, uint32(3), f.nTensors, f.nPairs, f.pairs.Bytes(), f.infos.Bytes())
	pad(&out)
	put(&out, f.data.Bytes())
	return out.Bytes()
}

// vocabulary adds the tokens, in SentencePiece's way: three for control, each byte, and
// words. It returns their number.
func (f *file) vocabulary() (n uint64) {
	var texts, scores, kinds bytes.Buffer
	token := func(text string, kind int32) {
		put(&texts, text)
		put(&scores, float32(0))
		put(&kinds, kind)
		n++
	}
	const unknown, control, normal, single = 2, 3, 1, 6
	token("<unk>", unknown)
	token("<s>", control)
	token("</s>", control)
	for b := range 256 {
		token(fmt.Sprintf("<0x%02X>", b), single)
	}
	for _, w := range strings.Fields(words) {
		token("▁"+w, normal)
	}
	f.pair("tokenizer.ggml.model", typeString, "llama")
	f.pair("tokenizer.ggml.tokens", typeArray, uint32(typeString), n, texts.Bytes())
	f.pair("tokenizer.ggml.scores", typeArray, uint32(typeFloat32), n, scores.Bytes())
	f.pair("tokenizer.ggml.token_type", typeArray, uint32(typeInt32), n, kinds.Bytes())
	return n
}
