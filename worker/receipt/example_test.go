package receipt_test

import (
	"crypto/ed25519"
	"fmt"
	"log"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// This example signs a batch as a worker does, and then verifies it as the ledger and an auditor do.
func ExampleVerifyBatch() {
	publicKey, privateKey, err := ed25519.GenerateKey(nil)
	if err != nil {
		log.Fatal(err)
	}

	// The worker encodes a receipt, adds it to the tenant's tree and signs a batch.
	r := receipt.Receipt{
		Tenant: "acme", Seq: 2, Epoch: 1, Request: "req_0123456789abcdef0123456789abcdef",
		Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200,
		StartedAt: 1_700_000_000_000, SettledAt: 1_700_000_000_700, Day: "2023-11-14",
		Project: "search", Model: "fast", Usage: bulkhead.Usage{Input: 100, Output: 20},
		Salt: receipt.NewSalt(),
	}
	canonical := r.AppendJSON(nil)
	var workerTree receipt.Frontier
	workerTree.Append(receipt.LeafHash(canonical))
	signed, err := receipt.SignBatch(&receipt.Batch{
		Tenant: "acme", Epoch: 1, From: 1, To: 2,
		Leaves: [][]byte{canonical}, TreeSize: workerTree.Size(), Root: workerTree.Root(),
	}, privateKey)
	if err != nil {
		log.Fatal(err)
	}

	// The ledger checks the signature, and that the batch continues its own copy of the tree.
	batch, err := receipt.VerifyBatch(signed, publicKey)
	if err != nil {
		log.Fatal(err)
	}
	var ledgerTree receipt.Frontier
	fmt.Println("continues the tree:", batch.Extends(&ledgerTree))
	for _, sum := range batch.Sums {
		fmt.Printf("%s/%s: %d request, %d tokens\n", sum.Project, sum.Model, sum.Requests, sum.InputTokens+sum.OutputTokens)
	}

	// An auditor who has the receipt can check that the batch covers it.
	fmt.Println("covers the receipt:", batch.Hashes[0] == receipt.LeafHash(canonical))

	// Any change to the batch invalidates the signature.
	signed[len(signed)-2] ^= 1
	_, err = receipt.VerifyBatch(signed, publicKey)
	fmt.Println(err)

	// Output:
	// continues the tree: true
	// search/fast: 1 request, 120 tokens
	// covers the receipt: true
	// invalid receipt batch: signature does not verify
}
