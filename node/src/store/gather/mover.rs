//! Moves allocations out of pages that are hardly used.
//!
//! For: counting what is used of each page, copying each kind of allocation, and going on where it got tired.
//! Not here: when that is worth while (`gather`); what a value consists of, which each says itself.
//!
//! Moving changes nothing but addresses. The pool says which of its slabs are to be left, and the space where a long row or
//! string closes a gap. Of mimalloc nothing has to be known but the size of its pages; if that is another, or other things
//! stand there too, something is moved in vain.

use std::collections::{HashMap, VecDeque};
use std::mem::take;
use std::sync::Arc;

use ahash::RandomState;
use bytes::Bytes;
use smallvec::{Array, SmallVec};

use crate::store::allocator::{
    Leaving, MOVED_BYTES_MAX, SHORT_BYTES_MAX, SLAB_BYTES, fitting, row_instead_of, slab_at,
};

/// Bytes that are copied in about the time of a look.
const LOOK_BYTES: usize = 512;
/// The same into pages that the system has to make.
const FRESH_BYTES: usize = 128;
/// The same of a name that is searched for among others.
const SEARCHED_BYTES: usize = 64;
/// What mimalloc can give back or use for other sizes: that much, as a power of two.
const PAGE_BITS: u32 = SLAB_BYTES.ilog2();
/// A page of which less is used is to be left, bytes: from there on mimalloc offers its gaps to all threads.
const FULL_BYTES: usize = (1 << PAGE_BITS) / 8 * 7;
/// What an [`Arc`] has in front of its value.
const COUNTS_BYTES: usize = 2 * size_of::<usize>();

/// What has allocations of its own.
pub trait Scattered {
    /// Shows the mover all of them: a single one that is left out keeps its page.
    fn gather(&mut self, mover: &mut Mover);
}

/// Looks at allocations: first to move those of slabs that are left, and to count what is used of each page of mimalloc; then
/// to move those.
#[derive(Debug, Default)]
pub struct Mover {
    pub(super) leaving: Leaving,
    /// Gaps among long allocations that it has closed.
    pub(super) closed: usize,
    /// Bytes that are used of pages, by their numbers.
    used: HashMap<usize, usize, RandomState>,
    errand: Errand,
    /// Looks until it is tired.
    left: usize,
    /// The loops in which it got tired, the outermost last. It sees nothing on its way out of them, and back in.
    trail: Vec<Stop>,
    is_tired: bool,
    /// Loops that were met so far in the present item.
    loops: usize,
}

/// What a mover does with what it is shown.
#[derive(Debug, Default, PartialEq, Eq)]
enum Errand {
    /// Empties slabs, closes gaps among long allocations, and counts pages.
    #[default]
    Survey,
    /// Empties pages.
    Move,
    Separate,
}

/// Where a loop goes on.
#[derive(Debug)]
struct Stop {
    /// Of the loop, among those of its item.
    number: usize,
    item: usize,
}

impl Mover {
    /// One that empties these slabs.
    pub(super) fn out_of(leaving: Leaving) -> Self {
        Self { leaving, ..Self::default() }
    }

    /// Gives the clone of a collection blocks and items of its own: what two have in common cannot be moved.
    pub fn separate(clone: &mut impl Scattered) {
        Self { errand: Errand::Separate, left: usize::MAX, ..Self::default() }.visit(Some(clone));
    }

    /// Goes through something, from where it got tired; true if it has come to the end. What has changed meanwhile may be
    /// left out, or seen twice.
    pub(super) fn visit(&mut self, whole: Option<&mut impl Scattered>) -> bool {
        (self.is_tired, self.loops) = (false, 0);
        self.each(whole, Scattered::gather);
        !self.is_tired
    }

    /// A loop in which it may get tired, for any number of items. Skipping them has to take no time.
    pub fn each<T>(&mut self, items: impl IntoIterator<Item = T>, mut gather: impl FnMut(T, &mut Self)) {
        let number = self.loops;
        self.loops += 1;
        if self.is_tired || self.trail.last().is_some_and(|stop| stop.number > number) {
            return;
        }
        let from = self.trail.pop().map_or(0, |stop| stop.item);
        for (item, found) in items.into_iter().enumerate().skip(from) {
            (self.is_tired, self.loops) = (self.left == 0, 0);
            if !self.is_tired {
                gather(found, self);
            }
            if self.is_tired {
                return self.trail.push(Stop { number, item });
            }
            self.trail.clear();
            self.left = self.left.saturating_sub(1);
        }
        self.trail.clear();
        self.loops = number + 1;
    }

    /// It gets tired after so many looks.
    pub(super) fn refresh(&mut self, looks: usize) {
        self.left = looks;
    }

    /// All is counted.
    pub(super) fn begin_moving(&mut self) {
        self.errand = Errand::Move;
    }

    /// What is used of each page in which it knows of something, bytes.
    pub(super) fn pages(&self) -> impl Iterator<Item = usize> {
        self.used.values().copied().filter(|&used| used > 0)
    }

    /// What is not used of those, bytes.
    pub(super) fn gaps(&self) -> u64 {
        self.gaps_below(SLAB_BYTES)
    }

    /// The same of those that it would leave.
    pub(super) fn thin_gaps(&self) -> u64 {
        self.gaps_below(FULL_BYTES)
    }

    fn gaps_below(&self, bytes: usize) -> u64 {
        self.pages().filter(|&used| used < bytes).map(|used| (SLAB_BYTES - used) as u64).sum()
    }

    /// Looks at the allocation of an owner, which has so many bytes, and has it copied if its page is to be left.
    /// Any `place` in it tells that page: a short allocation lies in one.
    fn look<T, P: ?Sized>(
        &mut self,
        owner: &mut T,
        bytes: usize,
        place: impl Fn(&T) -> *const P,
        copy: impl FnOnce(&mut T) -> T,
    ) {
        if self.errand == Errand::Separate
            || !self.trail.is_empty()
            || !(1..=SHORT_BYTES_MAX).contains(&bytes)
        {
            return;
        }
        self.left = self.left.saturating_sub(1);
        if let Some(slab) = slab_at(place(owner).cast()) {
            if self.empties(slab) {
                *owner = copy(owner);
                self.left = self.left.saturating_sub(bytes / LOOK_BYTES);
            }
            return;
        }
        let (bytes, page) = (fitting(bytes), |owner: &T| place(owner).addr() >> PAGE_BITS);
        let used = self.used.entry(page(owner)).or_default();
        if self.errand == Errand::Survey {
            *used += bytes;
        } else if *used < FULL_BYTES {
            *used = used.saturating_sub(bytes);
            *owner = copy(owner);
            *self.used.entry(page(owner)).or_default() += bytes;
            self.left = self.left.saturating_sub(bytes / LOOK_BYTES);
        }
    }

    /// Where a row of this `capacity` that begins with `items` is to be moved, if it is a long one.
    #[inline]
    fn long_row<T>(&mut self, items: &[T], capacity: usize) -> Option<Vec<T>> {
        let bytes = capacity * size_of::<T>();
        let is_meant = (SHORT_BYTES_MAX + 1..=MOVED_BYTES_MAX).contains(&bytes);
        if !is_meant || self.errand != Errand::Survey || !self.trail.is_empty() {
            return None;
        }
        let moved = row_instead_of(items, capacity)?;
        self.closed += 1;
        self.left = self.left.saturating_sub(bytes / FRESH_BYTES);
        Some(moved)
    }

    #[inline]
    fn empties(&self, slab: usize) -> bool {
        self.errand == Errand::Survey && self.leaving.has(slab)
    }

    /// Moves the items of a row; here and below, not what they hold elsewhere.
    pub fn row<T>(&mut self, row: &mut Vec<T>) {
        if let Some(mut moved) = self.long_row(row, row.capacity()) {
            moved.append(row);
            *row = moved;
        }
        self.look(row, row.capacity() * size_of::<T>(), Vec::as_ptr, |row| {
            let mut moved = Vec::with_capacity(row.capacity());
            moved.append(row);
            moved
        });
    }

    /// Moves a row that has an allocation only for several items.
    pub fn small_row(&mut self, row: &mut SmallVec<impl Array>) {
        if row.spilled() {
            let mut items = take(row).into_vec();
            self.row(&mut items);
            *row = SmallVec::from_vec(items);
        }
    }

    /// Moves a slice.
    pub fn slice<T>(&mut self, slice: &mut Box<[T]>) {
        let mut items = take(slice).into_vec();
        self.row(&mut items);
        *slice = items.into();
    }

    /// Moves the items of a queue.
    pub fn queue<T>(&mut self, queue: &mut VecDeque<T>) {
        let place = |queue: &VecDeque<T>| queue.as_slices().0.as_ptr();
        self.look(queue, queue.capacity() * size_of::<T>(), place, |queue| {
            let mut moved = VecDeque::with_capacity(queue.capacity());
            moved.append(queue);
            moved
        });
    }

    /// Moves what is in a box, and returns it for its parts to be moved.
    pub fn boxed<'s, T: Default>(&mut self, value: &'s mut Box<T>) -> &'s mut T {
        self.look(value, size_of::<T>(), |value| &raw const **value, |value| Box::new(take(&mut **value)));
        value
    }

    /// The same with what is shared, unless somebody else has it; [`Self::separate`] clones it then.
    pub fn shared<'s, T: Default + Clone>(&mut self, value: &'s mut Arc<T>) -> Option<&'s mut T> {
        if self.errand == Errand::Separate {
            return Some(Arc::make_mut(value));
        }
        Arc::get_mut(value)?;
        let copy = |value: &mut Arc<T>| Arc::new(take(Arc::get_mut(value).expect("nobody else has it")));
        self.look(value, COUNTS_BYTES + size_of::<T>(), Arc::as_ptr, copy);
        Arc::get_mut(value)
    }

    /// The same with a slice.
    pub fn shared_slice<T: Clone>(&mut self, slice: &mut Arc<[T]>) {
        if self.errand == Errand::Separate {
            Arc::make_mut(slice);
        } else if Arc::get_mut(slice).is_some() {
            self.look(slice, COUNTS_BYTES + size_of_val(&**slice), Arc::as_ptr, |slice| {
                Arc::from(&slice[..])
            });
        }
    }

    /// Moves a name. Others who have it keep the old one, until they are given the new.
    pub fn name(&mut self, name: &mut Arc<[u8]>) {
        self.look(name, COUNTS_BYTES + name.len(), Arc::as_ptr, |name| Arc::from(&name[..]));
    }

    /// For one of those others: `find` gives the name as its owner has it.
    pub fn same_name<'a>(&mut self, name: &mut Arc<[u8]>, find: impl FnOnce(&[u8]) -> Option<&'a Arc<[u8]>>) {
        let is_leaving = || slab_at(Arc::as_ptr(name).cast()).is_some_and(|slab| self.empties(slab));
        if (self.errand == Errand::Move || is_leaving())
            && name.len() < SHORT_BYTES_MAX
            && let Some(found) = find(name)
        {
            *name = Arc::clone(found);
            self.left = self.left.saturating_sub(1 + name.len() / SEARCHED_BYTES);
        }
    }

    /// Moves bytes, unless somebody else has them.
    pub fn bytes(&mut self, bytes: &mut Bytes) {
        if !bytes.is_unique() {
            return;
        }
        if let Some(mut moved) = self.long_row(bytes, bytes.len()) {
            moved.extend_from_slice(bytes);
            *bytes = moved.into();
        }
        self.look(bytes, bytes.len(), |bytes| bytes.as_ptr(), |bytes| Bytes::copy_from_slice(bytes));
    }
}
