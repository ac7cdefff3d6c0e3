//! Thousands whose waiting ends together go on a few at a time.
//!
//! For: the other clients of their worker, who would wait until all have been answered, or closed.
//! Not here: the line itself (`herald`); leaving the queues of keys, which is never put off, so that no item goes to a
//! client that is gone (`dispatch::blocking`).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};

use super::herald::{Errand, Herald, Heralds};

/// What wakes a task by way of the line.
struct Detour {
    herald: Arc<Herald>,
    turn: Arc<Turn>,
}

/// What the line wakes for it.
struct Turn {
    task: Waker,
    is_awaited: AtomicBool,
}

impl Wake for Detour {
    fn wake(self: Arc<Self>) {
        let turn = Waker::from(Arc::clone(&self.turn));
        if !self.turn.is_awaited.swap(true, SeqCst) && self.herald.admits(&turn, Errand::Hear) {
            turn.wake();
        }
    }
}

impl Wake for Turn {
    fn wake(self: Arc<Self>) {
        self.is_awaited.store(false, SeqCst);
        self.task.wake_by_ref();
    }
}

impl Heralds {
    /// Awaits what thousands may be told at once. The task hears of it in its turn and no sooner, so it learns first if its
    /// client leaves meanwhile. May be dropped at any time, but not be passed on to another task.
    pub async fn hear<T>(&self, news: impl Future<Output = T>) -> T {
        let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let turn = Arc::new(Turn { task, is_awaited: AtomicBool::new(false) });
        let detour =
            Waker::from(Arc::new(Detour { herald: Arc::clone(self.here()), turn: Arc::clone(&turn) }));
        let mut news = pin!(news);
        poll_fn(|_| {
            let is_in_line = turn.is_awaited.load(SeqCst);
            if is_in_line { Poll::Pending } else { news.as_mut().poll(&mut Context::from_waker(&detour)) }
        })
        .await
    }

    /// Returns when it is the task's turn to write a reply of so many bytes, or it is woken for another reason.
    pub(super) async fn pass(&self, bytes: usize) {
        let mut has_stood = false;
        poll_fn(|context| {
            let may = std::mem::replace(&mut has_stood, true)
                || self.here().admits(context.waker(), Errand::Write(bytes));
            if may { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::Mutex;

    use tokio::sync::oneshot;

    use super::*;
    use crate::executor::lock;

    /// The numbers of the tasks that were woken.
    type Woken = Arc<Mutex<Vec<usize>>>;

    struct Task(usize, Woken);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            lock(&self.1).push(self.0);
        }
    }

    fn is_ready(future: Pin<&mut impl Future>, number: usize, woken: &Woken) -> bool {
        future.poll(&mut Context::from_waker(&Arc::new(Task(number, Arc::clone(woken))).into())).is_ready()
    }

    /// How many were woken so far, and behind each turn of the herald; they are all, in order.
    fn turns(heralds: &Heralds, woken: &Woken) -> Vec<usize> {
        let (mut counts, mut has_more) = (vec![lock(woken).len()], true);
        while has_more {
            has_more = heralds.here().wake_some();
            counts.push(lock(woken).len());
        }
        assert!(lock(woken).iter().enumerate().all(|(at, number)| at == *number));
        counts
    }

    #[test]
    fn a_crowd_hears_its_news_in_order_and_a_few_at_a_time() {
        let (heralds, woken) = (Heralds::new(1), Woken::default());
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..200).map(|_| oneshot::channel::<()>()).unzip();
        let mut crowd: Vec<_> = receivers.into_iter().map(|news| Box::pin(heralds.hear(news))).collect();
        assert!(crowd.iter_mut().zip(0..).all(|(it, number)| !is_ready(it.as_mut(), number, &woken)));
        drop(senders);
        assert!(is_ready(pin!(heralds.pass(100)), 0, &woken), "the first who hear write at once");
        assert!(!is_ready(crowd[64].as_mut(), 64, &woken), "nobody hears out of turn");
        assert_eq!(turns(&heralds, &woken), [64, 128, 192, 200]);
        assert!(crowd.iter_mut().all(|it| is_ready(it.as_mut(), 0, &woken)));
    }

    #[test]
    fn who_is_told_many_things_stands_in_line_once() {
        let (heralds, woken) = (Heralds::new(1), Woken::default());
        let mut task = pin!(heralds.hear(poll_fn(|context| {
            (0..1000).for_each(|_| context.waker().wake_by_ref());
            Poll::<()>::Pending
        })));
        assert!(!is_ready(task.as_mut(), 0, &woken));
        assert!(!heralds.here().wake_some());
        assert_eq!(lock(&woken).len(), 64 + 1, "at once as often as there is room, and once in its turn");
    }

    #[test]
    fn fewer_pass_at_a_time_with_long_replies() {
        for (count, bytes, counts) in [(150, 100, &[64, 128, 150][..]), (5, 1 << 20, &[2, 4, 5])] {
            let (heralds, woken) = (Heralds::new(1), Woken::default());
            let mut line: Vec<_> = (0..count).map(|number| (number, Box::pin(heralds.pass(bytes)))).collect();
            let at_once = line.extract_if(.., |(number, it)| is_ready(it.as_mut(), *number, &woken));
            *lock(&woken) = at_once.map(|(number, _)| number).collect();
            assert_eq!(turns(&heralds, &woken), counts);
            assert!(line.iter_mut().all(|(_, it)| is_ready(it.as_mut(), 0, &woken)));
            assert!(is_ready(pin!(heralds.pass(bytes)), 0, &woken), "the crowd is gone");
        }
    }
}
