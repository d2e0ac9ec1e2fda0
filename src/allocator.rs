//! The program's allocator: mimalloc for small blocks, and the kernel for very large ones.
//!
//! Each thread of a FUSE disk asks for a zeroed buffer of 16 MiB, and uses only its first few pages. mimalloc serves that from memory that
//! an earlier run has freed, and has to clear all of it, which made every disk cost 128 MiB. A fresh mapping costs only the pages in use.

use std::alloc::{GlobalAlloc, Layout};
use std::ptr;

use mimalloc::MiMalloc;
use nix::libc::{MAP_ANON, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE, mmap, munmap};

const MAPPED_BYTES_MIN: usize = 16 << 20;

/// Every mapping is aligned to a page, and no system has smaller pages than this.
const PAGE_BYTES: usize = 4_096;

pub struct Allocator;

fn is_mapped(size: usize, layout: Layout) -> bool {
    size >= MAPPED_BYTES_MIN && layout.align() <= PAGE_BYTES
}

fn map(size: usize) -> *mut u8 {
    // SAFETY: An anonymous mapping at an address that the kernel chooses touches no existing memory.
    let block = unsafe { mmap(ptr::null_mut(), size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON, -1, 0) };
    if block == MAP_FAILED { ptr::null_mut() } else { block.cast() }
}

// SAFETY: A block's layout alone decides where it comes from, and the caller passes the same layout to free it. Mappings are zeroed and
// aligned to a page.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: mimalloc needs only what the caller promises.
        if is_mapped(layout.size(), layout) { map(layout.size()) } else { unsafe { MiMalloc.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: As in `alloc`.
        if is_mapped(layout.size(), layout) { map(layout.size()) } else { unsafe { MiMalloc.alloc_zeroed(layout) } }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The block was allocated with this layout, so it goes back to where it came from.
        unsafe { if is_mapped(layout.size(), layout) { _ = munmap(block.cast(), layout.size()) } else { MiMalloc.dealloc(block, layout) } }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: The caller promises that the block has this layout, and that the new size is valid with its alignment.
        unsafe {
            if !is_mapped(layout.size().max(new_size), layout) {
                return MiMalloc.realloc(block, layout, new_size);
            }
            let moved = self.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !moved.is_null() {
                ptr::copy_nonoverlapping(block, moved, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_keeps_its_content_when_it_moves_between_mimalloc_and_the_kernel() {
        let layout = |size| Layout::from_size_align(size, 8).unwrap();
        // SAFETY: Each call gets the block of the call before it, with that block's layout, and only initialised bytes are read.
        unsafe {
            let small = Allocator.alloc(layout(100));
            small.write_bytes(7, 100);
            let large = Allocator.realloc(small, layout(100), MAPPED_BYTES_MIN);
            large.add(MAPPED_BYTES_MIN - 1).write(1);
            let small = Allocator.realloc(large, layout(MAPPED_BYTES_MIN), 100);
            assert_eq!(std::slice::from_raw_parts(small, 100), [7; 100]);
            Allocator.dealloc(small, layout(100));
        }
    }

    #[test]
    fn a_large_zeroed_block_takes_no_memory_even_after_others_were_freed() {
        let layout = Layout::from_size_align(MAPPED_BYTES_MIN + PAGE_BYTES, 1).unwrap();
        let mut is_resident = vec![0; layout.size() / PAGE_BYTES];
        // SAFETY: Each block is used within its layout and freed once. `mincore` writes at most one byte for each page.
        unsafe {
            let used = Allocator.alloc(layout);
            used.write_bytes(1, layout.size());
            Allocator.dealloc(used, layout);
            let zeroed = Allocator.alloc_zeroed(layout);
            assert_eq!(nix::libc::mincore(zeroed.cast(), layout.size(), is_resident.as_mut_ptr()), 0);
            Allocator.dealloc(zeroed, layout);
        }
        assert!(is_resident.iter().all(|page| page & 1 == 0));
    }
}
