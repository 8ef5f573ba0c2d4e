//! Keeps the small blocks that a thread freed last, and hands them out again first.
//!
//! A request makes many short-lived allocations. mimalloc uses up the free blocks of a page
//! before it reuses one that was just freed, so most of them miss the processor's cache. The block
//! that was freed last is still in it. glibc's `tcache` works the same way.
//!
//! **Invariants:** every block comes from the inner allocator, with the layout of its size class. So any
//! thread may keep it or free it. A thread keeps nothing before [`enable`] or after [`disable`], and less
//! than 2 MiB between them.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr;

use mimalloc::MiMalloc;

/// mimalloc, behind a cache for each thread.
pub struct CachedMiMalloc;

/// The alignment of all cached blocks, and the distance between the classes up to [`FINE_BYTES_MAX`].
const FINE_STEP_BYTES: usize = 16;
const FINE_BYTES_MAX: usize = 1024;
/// The distance between size classes above [`FINE_BYTES_MAX`]. mimalloc's own sizes are multiples of the two steps, so
/// rounding up to a class wastes no memory.
const COARSE_STEP_BYTES: usize = 256;
/// The largest cached block. It fits the future of a request, and the buffer into which hyper reads a request.
const BLOCK_BYTES_MAX: usize = 8192;
const FINE_CLASS_COUNT: usize = FINE_BYTES_MAX / FINE_STEP_BYTES;
const CLASS_COUNT: usize = FINE_CLASS_COUNT + (BLOCK_BYTES_MAX - FINE_BYTES_MAX) / COARSE_STEP_BYTES;
/// The most bytes that a thread caches of one size class. More would not stay in the processor's cache.
const CLASS_BYTES_MAX: usize = 16 << 10;

/// The free blocks of one class, newest first. The first word of each points to the next.
struct FreeList {
    newest: Cell<*mut u8>,
    /// How many more bytes this free list may hold.
    room_bytes: Cell<usize>,
}

thread_local! {
    // The free lists have no destructor, because registering one would allocate.
    static LISTS: [FreeList; CLASS_COUNT] = const {
        [const { FreeList { newest: Cell::new(ptr::null_mut()), room_bytes: Cell::new(0) } }; CLASS_COUNT]
    };
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SizeClass(usize);

impl SizeClass {
    /// The size class of `layout`, or `None` if such blocks are not cached. Allocators are never asked for zero bytes.
    const fn of(layout: Layout) -> Option<Self> {
        let bytes = layout.size();
        if layout.align() > FINE_STEP_BYTES || bytes > BLOCK_BYTES_MAX {
            None
        } else if bytes <= FINE_BYTES_MAX {
            Some(Self(bytes.saturating_sub(1) / FINE_STEP_BYTES))
        } else {
            Some(Self(
                FINE_CLASS_COUNT + (bytes - FINE_BYTES_MAX - 1) / COARSE_STEP_BYTES,
            ))
        }
    }

    const fn layout(self) -> Layout {
        let bytes = match self.0.checked_sub(FINE_CLASS_COUNT) {
            None => (self.0 + 1) * FINE_STEP_BYTES,
            Some(coarse) => FINE_BYTES_MAX + (coarse + 1) * COARSE_STEP_BYTES,
        };
        // SAFETY: the alignment is a power of two, and the size is at most `BLOCK_BYTES_MAX`.
        unsafe { Layout::from_size_align_unchecked(bytes, FINE_STEP_BYTES) }
    }

    /// Takes the block that this thread freed last.
    #[inline]
    fn pop(self) -> Option<*mut u8> {
        LISTS.with(|lists| {
            let list = &lists[self.0];
            let block = Some(list.newest.get()).filter(|block| !block.is_null())?;
            // SAFETY: the list owns the block, and `push` wrote this word.
            list.newest.set(unsafe { block.cast::<*mut u8>().read() });
            list.room_bytes.set(list.room_bytes.get() + self.layout().size());
            Some(block)
        })
    }

    /// Keeps a block if there is room, and frees it otherwise.
    ///
    /// # Safety
    /// The block must be of this class, and nobody may use it any more.
    #[inline]
    unsafe fn push(self, block: *mut u8) {
        LISTS.with(|lists| {
            let list = &lists[self.0];
            let Some(room_bytes) = list.room_bytes.get().checked_sub(self.layout().size()) else {
                // SAFETY: mimalloc gave the block for this layout.
                return unsafe { MiMalloc.dealloc(block, self.layout()) };
            };
            // SAFETY: the block is unused, and its size and alignment are at least those of a pointer.
            unsafe { block.cast::<*mut u8>().write(list.newest.replace(block)) };
            list.room_bytes.set(room_bytes);
        });
    }
}

/// Lets this thread cache freed blocks. The thread must call [`disable`] before it ends, or the blocks leak.
pub fn enable() {
    set_room(CLASS_BYTES_MAX);
}

/// Frees this thread's cached blocks, and turns its cache off.
pub fn disable() {
    set_room(0);
}

fn set_room(bytes: usize) {
    clear();
    LISTS.with(|lists| lists.iter().for_each(|list| list.room_bytes.set(bytes)));
}

/// Frees this thread's cached blocks.
pub fn clear() {
    for class in (0..CLASS_COUNT).map(SizeClass) {
        while let Some(block) = class.pop() {
            // SAFETY: mimalloc gave the block for this layout, and the list was its only owner.
            unsafe { MiMalloc.dealloc(block, class.layout()) };
        }
    }
}

// SAFETY: a layout always maps to the same class, whose blocks are at least as large and as aligned. A
// block is either in one list or with one caller. Layouts without a class go to mimalloc unchanged.
unsafe impl GlobalAlloc for CachedMiMalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = SizeClass::of(layout);
        let cached = class.and_then(SizeClass::pop);
        // SAFETY: neither layout is empty.
        cached.unwrap_or_else(|| unsafe { MiMalloc.alloc(class.map_or(layout, SizeClass::layout)) })
    }

    /// Bypasses the cache, because mimalloc knows which of its pages are zero already.
    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: neither layout is empty.
        unsafe { MiMalloc.alloc_zeroed(SizeClass::of(layout).map_or(layout, SizeClass::layout)) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        match SizeClass::of(layout) {
            // SAFETY: the caller gives up a block that it got for this layout.
            Some(class) => unsafe { class.push(block) },
            // SAFETY: as above.
            None => unsafe { MiMalloc.dealloc(block, layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller promises that the new size is valid for this alignment.
        let wanted = unsafe { Layout::from_size_align_unchecked(bytes, layout.align()) };
        match (SizeClass::of(layout), SizeClass::of(wanted)) {
            // SAFETY: the block came from mimalloc with this layout.
            (None, None) => unsafe { MiMalloc.realloc(block, layout, bytes) },
            (old, new) if old == new => block,
            // SAFETY: the two blocks are distinct, and each holds at least the smaller size.
            _ => unsafe {
                let moved = self.alloc(wanted);
                if !moved.is_null() {
                    ptr::copy_nonoverlapping(block, moved, layout.size().min(bytes));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

/// The tests of this program run on this allocator, each on a thread of its own.
#[cfg(test)]
mod tests {
    use super::*;

    fn class_of(bytes: usize) -> Option<SizeClass> {
        SizeClass::of(Layout::array::<u8>(bytes).expect("a small size"))
    }

    #[test]
    fn each_size_gets_the_smallest_class_that_holds_it() {
        for bytes in 1..=BLOCK_BYTES_MAX {
            let class = class_of(bytes).expect("a class");
            assert!(class.0 < CLASS_COUNT && class.layout().size() >= bytes);
            assert!(class.0 == 0 || SizeClass(class.0 - 1).layout().size() < bytes);
        }
        assert_eq!(class_of(BLOCK_BYTES_MAX + 1), None);
        assert_eq!(SizeClass::of(Layout::from_size_align(64, 64).expect("a layout")), None);
    }

    #[test]
    fn a_thread_reuses_its_newest_block_and_keeps_few() {
        let class = class_of(4096).expect("a class");
        let room_bytes = || LISTS.with(|lists| lists[class.0].room_bytes.get());
        let block = || std::hint::black_box(Vec::<u8>::with_capacity(4096));
        enable();
        let (older, newer) = (block(), block());
        let address = newer.as_ptr();
        drop((older, newer));
        let reused = block();
        assert_eq!(reused.as_ptr(), address);
        drop(reused);

        drop((0..100).map(|_| block()).collect::<Vec<_>>());
        assert_eq!(room_bytes(), 0);
        clear();
        assert_eq!(room_bytes(), CLASS_BYTES_MAX);
        disable();
        drop(block());
        assert_eq!(class.pop(), None);
    }

    #[test]
    fn contents_survive_growing_and_shrinking_through_all_classes() {
        enable();
        let expected: Vec<u8> = (0..2 * BLOCK_BYTES_MAX).map(|at| (at % 251) as u8).collect();
        let mut bytes = Vec::new();
        for byte in &expected {
            bytes.reserve_exact(1);
            bytes.push(*byte);
        }
        while bytes.pop().is_some() {
            bytes.shrink_to_fit();
            assert_eq!(bytes, expected[..bytes.len()]);
        }
        assert_eq!(std::hint::black_box(vec![0_u8; 100]), [0; 100]);
        disable();
    }
}
