//! Lets the orders of one application wait for each other, so that there is a moment at which all of their pods are paused.
//!
//! Each order bounds its own waits, and leaves when one is over.

use crate::transfers::Answers;
use quorate_proto::sync::lock;
use quorate_proto::v1::backup_answer::Answer;
use quorate_proto::v1::{BackupAnswer, BackupStage};
use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Default)]
struct Member {
    stage: BackupStage,
    /// `None` until its order has called.
    answers: Option<Answers>,
}

struct State {
    /// Those that still take part.
    members: BTreeMap<usize, Member>,
    passed: BackupStage,
}

pub struct Meeting(Mutex<State>);

/// It leaves when it is dropped.
pub struct Seat<'a> {
    meeting: &'a Meeting,
    number: usize,
}

impl Meeting {
    pub fn of(members: usize) -> Self {
        Meeting(Mutex::new(State {
            members: (0..members)
                .map(|number| (number, Member::default()))
                .collect(),
            passed: BackupStage::Unspecified,
        }))
    }

    pub fn seat(&self, number: usize) -> Seat<'_> {
        Seat {
            meeting: self,
            number,
        }
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<usize, Member>)) {
        let mut state = lock(&self.0);
        change(&mut state.members);
        let reached = state.members.values().map(|member| member.stage).min();
        let Some(stage) = reached.filter(|it| *it > state.passed) else {
            return;
        };
        state.passed = stage;
        for answers in state.members.values().flat_map(|member| &member.answers) {
            let answer = Some(Answer::Passed(stage.into()));
            // An order that does not get it goes on alone.
            let _ = answers.try_send(Ok(BackupAnswer { answer }));
        }
    }
}

impl Seat<'_> {
    pub fn reach(&self, stage: BackupStage, answers: &Answers) {
        self.meeting.change(|members| {
            if stage == BackupStage::Alone {
                members.remove(&self.number);
            } else if let Some(member) = members.get_mut(&self.number) {
                *member = Member {
                    stage,
                    answers: Some(answers.clone()),
                };
            }
        });
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        self.meeting
            .change(|members| drop(members.remove(&self.number)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BackupStage::{Alone, Frozen, Sent};

    #[test]
    fn a_stage_is_passed_when_all_that_are_left_have_reached_it() {
        let meeting = Meeting::of(3);
        let [first, second, third] = [0, 1, 2].map(|number| meeting.seat(number));
        let (answers, mut heard): (Answers, _) = tokio::sync::mpsc::channel(8);
        let (others, _unheard) = tokio::sync::mpsc::channel(8);
        let mut next = || heard.try_recv().ok().and_then(|it| it.ok()?.answer);
        first.reach(Sent, &answers);
        second.reach(Sent, &others);
        assert!(next().is_none());
        drop(third);
        assert!(next() == Some(Answer::Passed(Sent.into())));
        first.reach(Frozen, &answers);
        assert!(next().is_none());
        second.reach(Alone, &others);
        assert!(next() == Some(Answer::Passed(Frozen.into())));
    }
}
