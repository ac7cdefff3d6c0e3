//! Who has its turn when, on a clock that stands still between timers.

use super::*;

const LIMIT: u64 = 1024 * LIMIT_PART;

/// When requests get their turn, ms: each of so many bytes, and sent in so many ms. All run for so long then.
async fn begins(requests: impl IntoIterator<Item = (usize, u64)>, running_ms: u64) -> Vec<u128> {
    let (intake, start) = (Arc::new(Intake::default()), Instant::now());
    let request = |(bytes, sending_ms)| {
        let intake = Arc::clone(&intake);
        tokio::spawn(async move {
            let mut turn = intake.turn(bytes, LIMIT).await;
            let began = start.elapsed().as_millis();
            turn.wait_for(sleep(Duration::from_millis(sending_ms))).await;
            sleep(Duration::from_millis(running_ms)).await;
            began
        })
    };
    let mut begins = Vec::new();
    for task in requests.into_iter().map(request).collect::<Vec<_>>() {
        begins.push(task.await.expect("it ends"));
    }
    begins
}

#[tokio::test(start_paused = true)]
async fn as_many_as_fit_are_read_and_none_overtakes_however_long_the_line_is() {
    let requests = [256, 256, 256, 1024, 1, 512, 512, 512].map(|bytes| (bytes, 10));
    assert_eq!(begins(requests, 790).await, [0, 0, 0, 800, 800, 1600, 1600, 2400]);
    assert_eq!(begins([1, 1100, 1].map(|bytes| (bytes, 10)), 790).await, [0, 800, 1600]);
}

#[tokio::test(start_paused = true)]
async fn who_sends_much_keeps_its_turn_for_as_long_as_it_is_quick() {
    for (pause_ms, last_ms, is_kept) in [(20, 150, true), (40, 0, false), (0, 250, false)] {
        let mut turn = Intake::default().turn(1 << 30, LIMIT).await;
        for _ in 0..20 {
            turn.wait_for(sleep(Duration::from_millis(pause_ms))).await;
            turn.has_read(1 << 20);
        }
        turn.wait_for(sleep(Duration::from_millis(last_ms))).await;
        assert_eq!(turn.is_kept(), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_senders_hold_nobody_up_for_long_also_with_quick_ones_among_them() {
    let requests = (1..=400).map(|number| (512, if number % 20 == 0 { 1 } else { 60_000 }));
    let begins = begins(requests, 0).await;
    assert_eq!((&begins[..5], begins[399]), (&[0, 0, 50, 50, 100][..], 2000));
}

#[tokio::test(start_paused = true)]
async fn requests_that_outgrow_their_turns_go_on_two_at_a_time_and_before_those_that_have_not_begun() {
    let (intake, start) = (Arc::new(Intake::default()), Instant::now());
    let tasks = [(); 6].map(|()| {
        let intake = Arc::clone(&intake);
        tokio::spawn(async move {
            let mut turn = intake.turn(256, LIMIT).await;
            let began = start.elapsed().as_millis();
            intake.extend(&mut turn, 1024).await;
            assert!(!turn.has_to_wait(usize::MAX));
            sleep(Duration::from_millis(10)).await;
            (began, start.elapsed().as_millis())
        })
    });
    let mut times = Vec::new();
    for task in tasks {
        times.push(task.await.expect("it ends"));
    }
    assert_eq!(times, [(0, 10), (0, 10), (0, 20), (0, 20), (10, 30), (10, 30)]);
}

#[tokio::test]
async fn a_turn_is_outgrown_unless_it_is_the_largest_or_lost() {
    let intake = Intake::default();
    let (mut small, large) = (intake.turn(100, LIMIT).await, intake.turn(512, LIMIT).await);
    assert!(!small.has_to_wait(200) && small.has_to_wait(300) && !large.has_to_wait(1 << 30));
    small.give_way();
    assert!(!small.has_to_wait(300));
}

#[tokio::test(start_paused = true)]
async fn in_a_crowd_the_slow_are_waited_for_and_those_that_lost_their_turn_stand_in_line_once() {
    let intake = Intake::default();
    let pausing = async |pause_ms| {
        let mut turn = intake.turn(512, LIMIT).await;
        turn.has_read(2000);
        turn.wait_for(sleep(Duration::from_millis(pause_ms))).await;
        turn
    };
    let mut first = pausing(100).await;
    assert!(!first.is_kept() && first.has_to_wait(512), "one that is long is a crowd");
    assert!(pausing(1000).await.is_kept());
    let behind_a_kept_one = pausing(100).await;
    assert!(!behind_a_kept_one.is_kept());
    let second = pausing(1100).await;
    assert!(!second.is_kept() && first.has_to_wait(512));
    intake.renew(&mut first, 512, LIMIT).await;
    assert!(first.is_kept());
    first.give_way();
    assert!(!first.has_to_wait(512) && second.has_to_wait(512));
    drop((first, second, behind_a_kept_one));
    assert_eq!(intake.tally.beside.load(Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn those_that_gave_up_stand_in_line_once_more_when_very_much_is_read_beside_it() {
    let intake = Intake::default();
    let _stuck = intake.turn(2048, LIMIT).await;
    let (mut first, mut second) = (intake.turn(512, LIMIT).await, intake.turn(512, LIMIT).await);
    second.has_read((LIMIT / GIVEN_UP_PART) as usize);
    assert!(!first.is_kept() && !first.has_to_wait(512));
    second.has_read(1);
    assert!(first.has_to_wait(512) && second.has_to_wait(512));
    intake.renew(&mut first, 512, LIMIT).await;
    assert!(!first.is_kept() && !first.has_to_wait(512), "it is read, though the line is still stuck");
}

#[tokio::test(start_paused = true)]
async fn who_returns_goes_ahead_of_all_new_requests_but_the_first() {
    let (intake, start) = (Arc::new(Intake::default()), Instant::now());
    let mut lost = intake.turn(2048, LIMIT).await;
    lost.give_way();
    let _others = [(); 9].map(|()| {
        let intake = Arc::clone(&intake);
        tokio::spawn(async move {
            let _turn = intake.turn(2048, LIMIT).await;
            sleep(Duration::from_millis(10)).await;
        })
    });
    sleep(Duration::from_millis(5)).await;
    intake.renew(&mut lost, 2048, LIMIT).await;
    assert_eq!((lost.is_kept(), start.elapsed().as_millis()), (true, 20));
}

#[tokio::test(start_paused = true)]
async fn nor_do_commands_that_are_stuck() {
    assert_eq!(begins([(512, 10); 5], 60_000).await, [0, 0, 2000, 2000, 2000]);
    assert_eq!(begins([(30 << 20, 10); 2], 60_000).await, [0, 5000]);
}

#[tokio::test(start_paused = true)]
async fn the_line_gets_on_while_room_is_made_for_the_request_at_its_head() {
    let intake = Intake::default();
    let mut first = intake.turn(2048, LIMIT).await;
    let read = async move {
        for _ in 0..9 {
            sleep(PATIENCE / 3).await;
            first.has_waited();
            first.wait_for(sleep(SENDING / 2)).await;
        }
        first.is_kept()
    };
    let (is_kept, second) = tokio::join!(read, intake.turn(2048, LIMIT));
    assert!(is_kept && second.is_kept());
}

#[tokio::test(start_paused = true)]
async fn one_leaves_the_lobby_for_each_turn_and_all_when_the_line_is_short_or_stands_still() {
    for ends in [true, false] {
        let (intake, began) = (Intake::default(), Instant::now());
        let mut line: Vec<_> = (0..100).map(|_| Arc::clone(&intake.waiting)).collect();
        assert!(intake.is_full(LIMIT) && !intake.is_full(1 << 30));
        let pass = async || {
            intake.pass_lobby(LIMIT).await;
            began.elapsed().as_millis() / 100
        };
        let others = async {
            sleep(Duration::from_millis(100)).await;
            drop(intake.turn(1, LIMIT).await);
            sleep(Duration::from_millis(100)).await;
            line.retain(|_| !ends);
        };
        let (first, second, third, ()) = tokio::join!(pass(), pass(), pass(), others);
        assert_eq!([first, second, third], if ends { [1, 2, 2] } else { [1, 40, 40] });
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_overtakes_those_in_the_lobby() {
    let intake = Intake::default();
    let line: Vec<_> = (0..100).map(|_| Arc::clone(&intake.waiting)).collect();
    let newcomer = async {
        drop(line);
        assert!(intake.uses_lobby(LIMIT), "the line is empty, but the first has not looked yet");
    };
    tokio::join!(biased; intake.pass_lobby(LIMIT), newcomer);
    assert!(!intake.uses_lobby(LIMIT));
}

#[test]
fn middling_writes_are_held_back_only_while_many_have_lately_waited_for_memory() {
    let (intake, now) = (Intake::default(), Tick(7));
    let mut waits: Vec<_> = (1..LONG_LINE).map(|_| intake.note_wait(30_000, now)).collect();
    waits.push(intake.note_wait(100, now));
    assert!(!intake.holds_back(30_000, now) && intake.first_bytes() > HEAD_BYTES);
    waits.push(intake.note_wait(30_000, now));
    assert!(intake.holds_back(30_000, now) && intake.first_bytes() == HEAD_BYTES);
    assert!(!intake.holds_back(3000, now) && !intake.holds_back(30_000, now + PATIENCE));
}
