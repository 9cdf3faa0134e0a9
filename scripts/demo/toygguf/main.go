// Command toygguf writes a GGUF language model with random weights. The file is about 500 KB, loads
// in any engine that supports the llama architecture, and generates meaningless words. The output
// is deterministic.
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
)

// The dimensions of the model.
const (
	embedDim       = 64  // embedding length
	feedForwardDim = 160 // feed-forward length
	layerCount     = 2
	headCount      = 4
	kvHeadCount    = 2

	firstWordToken = 3 + 256 // ID of the first word token, after the control and byte tokens
	alignmentBytes = 32      // alignment of tensor data in bytes
)

const vocabularyWords = `the of and to in is that it was for on are as with his they at be this have from or one had
by word but not what all were
	we when your can said there use an each which she do how their if will up other about out many then them these so some her would make
	like him into time has look two more write go see number no way could people my than first water been call who oil its now find long`

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: toygguf FILE.gguf")
		os.Exit(2)
	}
	if err := os.WriteFile(os.Args[1], buildModel(), 0o644); err != nil {
		fmt.Fprintln(os.Stderr, "toygguf:", err)
		os.Exit(1)
	}
}

// ggufBuilder accumulates the sections of a GGUF file of version 3:
//
//	"GGUF" version tensors pairs | KEY TYPE VALUE ... | NAME DIMENSIONS... TYPE OFFSET ... | padding | tensors
type ggufBuilder struct {
	metadata, tensorInfos, tensorData bytes.Buffer
	metadataCount, tensorCount        uint64
}

// appendValues appends values in little-endian order. A string is preceded by its length.
func appendValues(b *bytes.Buffer, values ...any) {
	for _, v := range values {
		if s, ok := v.(string); ok {
			appendValues(b, uint64(len(s)))
			b.WriteString(s)
			continue
		}
		_ = binary.Write(b, binary.LittleEndian, v) // Writing to a buffer cannot fail.
	}
}

// The type codes of GGUF metadata values.
const (
	typeUint32  = 4
	typeInt32   = 5
	typeFloat32 = 6
	typeString  = 8
	typeArray   = 9
)

func (f *ggufBuilder) addMetadata(key string, kind int, value ...any) {
	f.metadataCount++
	appendValues(&f.metadata, key, uint32(kind))
	appendValues(&f.metadata, value...)
}

// addTensor adds a float32 tensor whose element i is value(i).
func (f *ggufBuilder) addTensor(name string, value func(i uint64) float32, dims ...uint64) {
	f.tensorCount++
	appendValues(&f.tensorInfos, name, uint32(len(dims)))
	n := uint64(1)
	for _, d := range dims {
		appendValues(&f.tensorInfos, d)
		n *= d
	}
	appendValues(&f.tensorInfos, uint32(0), uint64(f.tensorData.Len()))
	for i := range n {
		appendValues(&f.tensorData, value(i))
	}
	padToAlignment(&f.tensorData)
}

func padToAlignment(b *bytes.Buffer) {
	b.Write(make([]byte, (alignmentBytes-b.Len()%alignmentBytes)%alignmentBytes))
}

func buildModel() []byte {
	f, random := new(ggufBuilder), rand.New(rand.NewPCG(7, 7))
	randomWeight := func(uint64) float32 { return float32(random.NormFloat64() * 0.12) }
	ones := func(uint64) float32 { return 1 }

	// The first component of every embedding is large, and its output weight is negative for control
	// and byte tokens. The model therefore generates only words, which are valid text.
	embeddingWeight := func(i uint64) float32 {
		if i%embedDim == 0 {
			return 16
		}
		return float32(random.NormFloat64())
	}
	outputWeight := func(i uint64) float32 {
		if i%embedDim == 0 && i/embedDim < firstWordToken {
			return -8
		}
		return randomWeight(i)
	}
	f.addMetadata("general.architecture", typeString, "llama")
	tokens := f.addVocabulary()
	f.addMetadata("llama.context_length", typeUint32, uint32(2048))
	f.addMetadata("llama.embedding_length", typeUint32, uint32(embedDim))
	f.addMetadata("llama.block_count", typeUint32, uint32(layerCount))
	f.addMetadata("llama.feed_forward_length", typeUint32, uint32(feedForwardDim))
	f.addMetadata("llama.attention.head_count", typeUint32, uint32(headCount))
	f.addMetadata("llama.attention.head_count_kv", typeUint32, uint32(kvHeadCount))
	f.addMetadata("llama.attention.layer_norm_rms_epsilon", typeFloat32, float32(1e-5))
	f.addTensor("token_embd.weight", embeddingWeight, embedDim, tokens)
	for i := range layerCount {
		block := fmt.Sprintf("blk.%d.", i)
		f.addTensor(block+"attn_norm.weight", ones, embedDim)
		f.addTensor(block+"attn_q.weight", randomWeight, embedDim, embedDim)
		f.addTensor(block+"attn_k.weight", randomWeight, embedDim, kvHeadCount*embedDim/headCount)
		f.addTensor(block+"attn_v.weight", randomWeight, embedDim, kvHeadCount*embedDim/headCount)
		f.addTensor(block+"attn_output.weight", randomWeight, embedDim, embedDim)
		f.addTensor(block+"ffn_norm.weight", ones, embedDim)
		f.addTensor(block+"ffn_gate.weight", randomWeight, embedDim, feedForwardDim)
		f.addTensor(block+"ffn_down.weight", randomWeight, feedForwardDim, embedDim)
		f.addTensor(block+"ffn_up.weight", randomWeight, embedDim, feedForwardDim)
	}
	f.addTensor("output_norm.weight", ones, embedDim)
	f.addTensor("output.weight", outputWeight, embedDim, tokens)

	var out bytes.Buffer
	out.WriteString("GGUF")
	appendValues(&out, uint32(3), f.tensorCount, f.metadataCount, f.metadata.Bytes(), f.tensorInfos.Bytes())
	padToAlignment(&out)
	appendValues(&out, f.tensorData.Bytes())
	return out.Bytes()
}

// addVocabulary adds a SentencePiece vocabulary of three control tokens, 256 byte tokens and the
// words. It returns the number of tokens.
func (f *ggufBuilder) addVocabulary() (n uint64) {
	var texts, scores, kinds bytes.Buffer
	token := func(text string, kind int32) {
		appendValues(&texts, text)
		appendValues(&scores, float32(0))
		appendValues(&kinds, kind)
		n++
	}
	const unknown, control, normal, byteToken = 2, 3, 1, 6
	token("<unk>", unknown)
	token("<s>", control)
	token("</s>", control)
	for b := range 256 {
		token(fmt.Sprintf("<0x%02X>", b), byteToken)
	}
	for _, w := range strings.Fields(vocabularyWords) {
		token("▁"+w, normal)
	}
	f.addMetadata("tokenizer.ggml.model", typeString, "llama")
	f.addMetadata("tokenizer.ggml.tokens", typeArray, uint32(typeString), n, texts.Bytes())
	f.addMetadata("tokenizer.ggml.scores", typeArray, uint32(typeFloat32), n, scores.Bytes())
	f.addMetadata("tokenizer.ggml.token_type", typeArray, uint32(typeInt32), n, kinds.Bytes())
	return n
}
