package spawn

import (
	"errors"
	"fmt"
	"os"
)

// call sends a request to the spawner process and waits for the reply. The caller must close the
// files in the result.
func (s *Spawner) call(r request, files ...*os.File) (callResult, error) {
	c := make(chan callResult, 1)
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return callResult{}, ErrClosed
	}
	if r.ID == 0 {
		r.ID = s.nextID()
	}
	s.pendingCalls[r.ID] = c
	s.mu.Unlock()
	if err := sendPacket(s.conn, r, files); err != nil {
		s.mu.Lock()
		delete(s.pendingCalls, r.ID)
		s.mu.Unlock()
		return callResult{}, fmt.Errorf("send request to the spawner: %w", err)
	}
	result, ok := <-c
	if !ok {
		return callResult{}, ErrClosed
	}
	if result.reply.Err != "" {
		closeAll(result.files)
		if result.reply.DigestMismatch {
			return callResult{}, fmt.Errorf("%w: %s", ErrDigestMismatch, result.reply.Err)
		}
		return callResult{}, errors.New(result.reply.Err)
	}
	return result, nil
}

// nextID returns a new request ID. s.mu must be held.
func (s *Spawner) nextID() uint64 {
	s.lastRequestID++
	return s.lastRequestID
}

// startProcess sends a request that starts p. It registers p first, so that an exit notification
// that arrives before the reply is not missed.
func (s *Spawner) startProcess(p *Process, r request, files ...*os.File) (callResult, error) {
	s.mu.Lock()
	r.ID = s.nextID()
	p.id = r.ID
	s.processes[r.ID] = p
	s.mu.Unlock()
	result, err := s.call(r, files...)
	if err != nil {
		s.mu.Lock()
		delete(s.processes, r.ID)
		s.mu.Unlock()
		return result, err
	}
	p.pid = result.reply.PID
	return result, nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}
