package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
)

// simNet delivers frames between nodes only when the simulation tells it to. It can drop,
// duplicate, reorder and delay frames, and replay them after their stream has closed.
type simNet struct {
	s             *sim
	mu            sync.Mutex
	conns         []*simConn
	closedStreams []recordedStream // the most recently closed streams, for replay
	blockedLinks  [simNodeCount][simNodeCount]bool
	tasks         sync.WaitGroup
}

// recordedStream holds the first frames that the dialing node sent on a stream.
type recordedStream struct {
	toNode int
	frames [][]byte
}

// simConn is a simulated stream. Queue 0 carries frames from the dialing node, queue 1 to it.
type simConn struct {
	fromNode, toNode int
	pipeEnds         [4]net.Conn
	queues           [2]frameQueue
	sentFrames       [][]byte
}

// frameQueue holds the undelivered frames of one direction of a stream.
type frameQueue struct {
	frames         [][]byte
	out            chan []byte
	senderClosed   bool // the sender has closed
	closeDelivered bool // the close has been delivered to the receiver
}

var errUnreachable = errors.New("network is unreachable")

func (n *simNet) open(from, to int) (net.Conn, error) {
	target := n.s.nodes[to]
	n.mu.Lock()
	defer n.mu.Unlock()
	partitioned := n.blockedLinks[from][to] || n.blockedLinks[to][from]
	if partitioned || !target.up || n.s.shuttingDown {
		return nil, errUnreachable
	}
	c := &simConn{fromNode: from, toNode: to}
	c.pipeEnds[0], c.pipeEnds[1] = net.Pipe()
	c.pipeEnds[2], c.pipeEnds[3] = net.Pipe()
	n.conns = append(n.conns, c)
	for i := range c.queues {
		c.queues[i].out = make(chan []byte, 1<<14)
		n.tasks.Go(func() { n.collectFrames(c, i, c.pipeEnds[1+i]) })
		n.tasks.Go(func() { n.forward(c.queues[i].out, c.pipeEnds[2-i]) })
	}
	k, ctx := target.store, target.ctx
	n.tasks.Go(func() { k.HandleStream(ctx, n.s.nodes[from].id, c.pipeEnds[3]) })
	return c.pipeEnds[0], nil
}

// collectFrames reads frames from src into queue i of the stream.
func (n *simNet) collectFrames(c *simConn, i int, src net.Conn) {
	r := bufio.NewReader(src)
	for {
		var head [4]byte
		_, err := io.ReadFull(r, head[:])
		var body []byte
		if err == nil {
			body = make([]byte, 4+binary.BigEndian.Uint32(head[:]))
			copy(body, head[:])
			_, err = io.ReadFull(r, body[4:])
		}
		n.mu.Lock()
		if err != nil {
			c.queues[i].senderClosed = true
			n.mu.Unlock()
			return
		}
		c.queues[i].frames = append(c.queues[i].frames, body)
		if i == 0 && len(c.sentFrames) < 64 {
			c.sentFrames = append(c.sentFrames, body)
		}
		n.mu.Unlock()
	}
}

// forward writes delivered frames to dst, and closes dst when out is closed.
func (n *simNet) forward(out chan []byte, dst net.Conn) {
	for f := range out {
		if _, err := dst.Write(f); err != nil {
			for range out {
			}
		}
	}
	dst.Close()
}

// readyQueues returns the queues that have a frame or a close to deliver.
func (n *simNet) readyQueues() (all []*frameQueue) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		if n.blockedLinks[c.fromNode][c.toNode] || n.blockedLinks[c.toNode][c.fromNode] {
			continue
		}
		for i := range c.queues {
			queue := &c.queues[i]
			pending := len(queue.frames) > 0 || queue.senderClosed
			if pending && !queue.closeDelivered {
				all = append(all, queue)
			}
		}
	}
	return all
}

// deliver passes the next frame to the receiver, or closes the stream if there is none.
func (n *simNet) deliver(queue *frameQueue) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(queue.frames) > 0 {
		queue.out <- queue.frames[0]
		queue.frames = queue.frames[1:]
		return
	}
	queue.closeDelivered = true
	close(queue.out)
}

// injectFrameFault drops (how = 0), duplicates (1) or reorders (2) the next frame of a queue.
func (n *simNet) injectFrameFault(queue *frameQueue, how int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case len(queue.frames) == 0:
	case how == 0:
		queue.frames = queue.frames[1:]
	case how == 1:
		queue.frames = slices.Insert(queue.frames, 0, queue.frames[0])
	case len(queue.frames) > 1:
		queue.frames[0], queue.frames[1] = queue.frames[1], queue.frames[0]
	}
}

// disconnect closes the selected streams. Their undelivered frames are lost unless replayed later.
func (n *simNet) disconnect(which func(*simConn) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = slices.DeleteFunc(n.conns, func(c *simConn) bool {
		if !which(c) {
			return false
		}
		for _, e := range c.pipeEnds {
			e.Close()
		}
		for i := range c.queues {
			if !c.queues[i].closeDelivered {
				close(c.queues[i].out)
			}
		}
		if len(c.sentFrames) > 0 {
			n.closedStreams = append(n.closedStreams, recordedStream{c.toNode, c.sentFrames})
			n.closedStreams = n.closedStreams[max(0, len(n.closedStreams)-16):]
		}
		return true
	})
}

// replay delivers the frames of a closed stream again, on a new connection.
func (n *simNet) replay(g recordedStream) {
	target := n.s.nodes[g.toNode]
	if !target.up {
		return
	}
	here, there := net.Pipe()
	k, ctx := target.store, target.ctx
	n.tasks.Go(func() { k.HandleStream(ctx, "replay", there) })
	n.tasks.Go(func() { io.Copy(io.Discard, here) })
	n.tasks.Go(func() {
		for _, f := range g.frames {
			if _, err := here.Write(f); err != nil {
				break
			}
		}
		here.Close()
	})
}

func (n *simNode) dial(_ context.Context, node string) (net.Conn, error) {
	for i, to := range n.s.nodes {
		if to.id == node {
			return n.s.net.open(n.index, i)
		}
	}
	return nil, errUnreachable
}
